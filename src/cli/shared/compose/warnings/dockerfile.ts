/** Finds the content that a Dockerfile takes from outside itself. */
export interface DockerfileInputs {
  readonly images: readonly string[];
  /** Paths in the build context. */
  readonly files: readonly string[];
  /** The URLs that it adds without a checksum or a commit. */
  readonly downloads: readonly string[];
}

/**
 * @param given values of `build.args`
 * @param contexts names of `build.additional_contexts`, which stand where an image could
 */
export function dockerfileInputs(
  text: string,
  given: ReadonlyMap<string, string | null>,
  contexts: readonly string[],
): DockerfileInputs {
  const [images, files, downloads] = [new Array<string>(), new Array<string>(), new Array<string>()];
  const [stages, values] = [new Set(['scratch', ...contexts]), new Map<string, string>()];
  const use = (reference: string): void => {
    if (reference.length > 1024) return void images.push(reference);
    const image = reference.replaceAll(/\$\{?(\w+)\}?/g, (all, name: string) => values.get(name)?.slice(0, 256) ?? all);
    if (!stages.has(image.toLowerCase()) && !/^\d+$/.test(image)) images.push(image);
  };
  const frontend = /^#[ \t]*syntax[ \t]*=[ \t]*(\S+)/i.exec(text)?.[1];
  if (frontend !== undefined) images.push(frontend);

  for (const { line } of instructions(text)) {
    const [instruction = '', ...words] = line
      .split(/\s+/)
      .map((word) => word.replace(/^\[?"|",?\]?$/g, ''))
      .filter((word) => !/^[[\]]?$/.test(word));
    const operands = words.filter((word) => !word.startsWith('--'));
    const flag = (name: string): string[] =>
      words.flatMap((word) => (word.startsWith(`--${name}=`) ? [word.slice(name.length + 3)] : []));
    if (/^ARG$/i.test(instruction))
      for (const [name = '', value] of operands.map((operand) => operand.split('='))) {
        const chosen = given.get(name) ?? value;
        if (chosen !== undefined) values.set(name, chosen);
      }
    if (/^FROM$/i.test(instruction)) {
      const [image, , stage] = operands;
      if (image !== undefined) use(image);
      if (stage !== undefined) stages.add(stage.toLowerCase());
    }
    if (/^(COPY|ADD)$/i.test(instruction)) {
      flag('from').forEach(use);
      const isChecked = flag('checksum').length > 0;
      for (const source of flag('from').length > 0 ? [] : operands.slice(0, -1)) {
        if (!/^(\w+:\/\/|git@|<<)/.test(source)) files.push(source);
        else if (!source.startsWith('<<') && !isChecked && !/#[0-9a-f]{40}\b/.test(source)) downloads.push(source);
      }
    }
    if (/^RUN$/i.test(instruction))
      for (const mount of flag('mount')) {
        const option = (name: string): string | undefined => new RegExp(`(?:^|,)(?:${name})=([^,]*)`).exec(mount)?.[1];
        const from = option('from');
        if (from !== undefined) use(from);
        else if ((option('type') ?? 'bind') === 'bind') files.push(option('source|src') ?? '.');
      }
  }
  return { images, files, downloads };
}

/** Gives the instructions that run code or prepare for it. A list is a program with its arguments. */
export function* dockerfileSteps(text: string): Iterable<{ instruction: string; code: string | string[] }> {
  for (const { line, documents } of instructions(text)) {
    const [, name, rest = ''] = /^(RUN|CMD|ENTRYPOINT|WORKDIR|ENV|ARG)\s+(?:--\S+\s+)*(.*)/is.exec(line) ?? [];
    if (name === undefined) continue;
    // Docker gives a here-document without a program to the shell.
    const script = [rest.startsWith('<<') ? `sh ${rest}` : rest, ...documents].join('\n');
    const list = /^\[\s*"/.test(rest)
      ? Array.from(rest.matchAll(/"((?:\\.|[^"\\])*)"?/g), ([, word = '']) => word.replaceAll(/\\(["\\])/g, '$1'))
      : null;
    yield { instruction: name.toUpperCase(), code: list ?? script };
  }
}

/** Gives each instruction without comments, and the lines of its here-documents. */
function instructions(text: string): { line: string; documents: string[] }[] {
  const all: { line: string; documents: string[] }[] = [];
  let [pending, ends] = ['', new Array<string>()];
  for (const line of text.split('\n').map((one) => one.trim())) {
    if (ends.length > 0) {
      all.at(-1)?.documents.push(line);
      if (line === ends.at(-1)) ends.pop();
    } else if (line.endsWith('\\') && !line.startsWith('#')) pending += line.slice(0, -1);
    else if (line !== '' && !line.startsWith('#')) {
      const whole = pending + line;
      ends = [...whole.matchAll(/(?:^|\s)\d?<<-?["']?([A-Za-z_][\w.-]*)/g)].map(([, end = '']) => end).toReversed();
      all.push({ line: whole, documents: [] });
      pending = '';
    }
  }
  return all;
}
