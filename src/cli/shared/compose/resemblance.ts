import { withDefaults } from './template.ts';
import { shortOr } from './tree.ts';
import type { ComposeSource } from './docker-compose.ts';

// No file says whether it is the next version of an application or a copy that became another one. Only the names in
// two Compose files give a hint.

export interface Resemblance {
  /** `same` has every earlier name, `unrelated` has none, and `renamed` may be an upgrade as well as a copy. */
  readonly kind: 'same' | 'renamed' | 'unrelated';
  /** The names that only the earlier file has, such as `service hello`. */
  readonly gone: readonly string[];
}

export function resemblance(earlier: ComposeSource, later: ComposeSource): Resemblance {
  const kept = new Set(partsOf(later));
  const gone = partsOf(earlier).filter((part) => !kept.has(part));
  if (gone.length === 0 && earlier.name === later.name) return { kind: 'same', gone };
  const words = new Set(wordsOf(later));
  const kind = wordsOf(earlier).some((word) => words.has(word)) ? 'renamed' : 'unrelated';
  return { kind, gone: gone.length > 0 ? gone : [`name ${earlier.name}`] };
}

const partsOf = (compose: ComposeSource): string[] => [
  ...[...compose.services.keys()].map((service) => `service ${service}`),
  ...repositoriesOf(compose).map((repository) => `image ${repository}`),
];

/** An image that moves to another registry keeps the end of its name. */
const wordsOf = (compose: ComposeSource): string[] => [
  compose.name,
  ...compose.services.keys(),
  ...repositoriesOf(compose).map((repository) => repository.slice(repository.lastIndexOf('/') + 1)),
];

/** The images without tag and digest, which every upgrade changes. */
function repositoriesOf({ services }: ComposeSource): string[] {
  return [...services.values()].flatMap((service) => {
    const [tagged = ''] = withDefaults(shortOr(service, 'image') ?? '').split('@');
    const tag = tagged.indexOf(':', tagged.lastIndexOf('/') + 1);
    return (tag === -1 ? tagged : tagged.slice(0, tag)) || [];
  });
}
