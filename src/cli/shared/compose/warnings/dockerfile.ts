/** What a Dockerfile takes from outside itself. What its commands download cannot be told. */
export interface DockerfileInputs {
  readonly images: readonly string[];
  /** Paths in the build context. */
  readonly files: readonly string[];
  /** Whether it adds a URL without a checksum or a commit. */
  readonly downloads: boolean;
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
  const [images, files] = [new Array<string>(), new Array<string>()];
  const [stages, values] = [new Set(['scratch', ...contexts]), new Map<string, string>()];
  let downloads = false;
  const use = (reference: string): void => {
    if (reference.length > 1024) return void images.push(reference);
    const image = reference.replaceAll(/\$\{?(\w+)\}?/g, (all, name: string) => values.get(name)?.slice(0, 256) ?? all);
    if (!stages.has(image.toLowerCase()) && !/^\d+$/.test(image)) images.push(image);
  };
  const frontend = /^#[ \t]*syntax[ \t]*=[ \t]*(\S+)/i.exec(text)?.[1];
  if (frontend !== undefined) images.push(frontend);

  for (const [instruction = '', ...words] of instructions(text)) {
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
        if (/^(\w+:\/\/|git@)/.test(source)) downloads ||= !isChecked && !/#[0-9a-f]{40}\b/.test(source);
        else if (!source.startsWith('<<')) files.push(source);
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

/** The words of each instruction, without comments and without the text of here-documents. */
function* instructions(text: string): Iterable<string[]> {
  let [pending, ends] = ['', new Array<string>()];
  for (const line of text.split('\n').map((one) => one.trim())) {
    if (ends.length > 0) {
      if (line === ends.at(-1)) ends.pop();
    } else if (line.endsWith('\\') && !line.startsWith('#')) pending += line.slice(0, -1);
    else if (line !== '' && !line.startsWith('#')) {
      const whole = pending + line;
      ends = [...whole.matchAll(/(?:^|\s)\d?<<-?["']?([A-Za-z_][\w.-]*)/g)].map(([, end = '']) => end).toReversed();
      yield whole
        .split(/\s+/)
        .map((word) => word.replace(/^\[?"|",?\]?$/g, ''))
        .filter((word) => !/^[[\]]?$/.test(word));
      pending = '';
    }
  }
}
