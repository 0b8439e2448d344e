// A setting is described by the doc comment of its key in the zod schema. A call of `.describe()` there would put the
// words into every build, and cost each start a copy of the key's schema. So only the generators get such calls.
import { registerHooks } from 'node:module';
import { parseSync, Visitor } from 'rolldown/utils';

/** Gives the schemas that later imports load their descriptions. */
export function loadFromSources(): void {
  registerHooks({
    load(url, context, next) {
      const loaded = next(url, context);
      if (!url.endsWith('.ts')) return loaded;
      const source = String(loaded.source);
      return source.includes("from 'zod'") ? { ...loaded, source: withDescriptions(source) } : loaded;
    },
  });
}

/** The module, in which each schema that is a property of an object has that property's doc comment as its description. */
export function withDescriptions(source: string): string {
  const { program, comments } = parseSync('module.ts', source);
  const insertions: [at: number, text: string][] = [];
  new Visitor({
    Property({ start, shorthand, value }) {
      const comment = comments.findLast(({ end }) => end <= start);
      if (comment?.value.startsWith('*') !== true || source.slice(comment.end, start).trim() !== '') return;
      const words = JSON.stringify(comment.value.replaceAll(/(^|\s*\n)\s*\*/g, '').trim());
      const key = shorthand ? `${source.slice(value.start, value.end)}: ` : '';
      insertions.push([value.start, `${key}((it) => it?.describe?.(${words}) ?? it)(`], [value.end, ')']);
    },
  }).visit(program);
  return insertions
    .toSorted(([one], [other]) => other - one)
    .reduce((text, [at, inserted]) => text.slice(0, at) + inserted + text.slice(at), source);
}
