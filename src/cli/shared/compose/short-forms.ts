import { isIP } from 'node:net';
import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import { hasVariable, withDefaults } from './template.ts';
import type { Table } from './tree.ts';

// The entries of `volumes` and `ports` that are written as one text with colons.

export interface Mount {
  readonly type: string;
  /** Empty for a volume without a name. Variables have their defaults. */
  readonly source: string;
  readonly target: string;
  /** Whether a sealed value can choose another source. */
  readonly isChosen: boolean;
  readonly isReadOnly: boolean;
}

const read = new WeakMap<object, readonly Mount[]>();

/** The mounts of a service. A list that many services share through an alias is read once. */
export function mountsOf({ volumes }: Table): readonly Mount[] {
  if (!Array.isArray(volumes)) return [];
  // Of two mounts at one target, the later replaces the earlier.
  const mounts = read.get(volumes) ?? [
    ...new Map(volumes.flatMap((entry) => mountOf(entry) ?? []).map((mount) => [mount.target, mount])).values(),
  ];
  read.set(volumes, mounts);
  return mounts;
}

/** Null for text that is no mount. */
export function mountOf(entry: unknown): Mount | null {
  if (isJsonObject(entry)) {
    const part = (key: string): string => withDefaults(String(entry[key] ?? ''));
    return {
      type: part('type'),
      source: part('source'),
      target: part('target'),
      isChosen: hasVariable(`${entry['type']} ${entry['source']}`),
      isReadOnly: part('read_only') === 'true',
    };
  }
  const text = withDefaults(String(entry));
  // A single letter before a colon is a drive of Windows.
  const parts =
    text.length <= 2
      ? [text]
      : [...`${text}:`.matchAll(/((?:\p{L}:)?(?:\$\{[^{}]*\}|[^:])*):/gu)].map(([, part = '']) => part);
  const [source = '', target, options = ''] = parts;
  const isReadOnly = options.split(',').includes('ro');
  const isChosen = String(entry).split(':', 1).join('').includes('$');
  if (parts.length > 3 || parts.includes('')) return null;
  if (target === undefined) return { type: 'volume', source: '', target: source, isChosen, isReadOnly };
  return {
    type: /^([./~]|\\\\|\p{L}:|\$\{?PWD\b|\$\{?HOME\b)/u.test(source) ? 'bind' : 'volume',
    source,
    target,
    isChosen,
    isReadOnly,
  };
}

/** `[[address:]published:]target[/protocol]`, where a port may be a range. */
export function isPortMapping(text: string): boolean {
  const parts = text.split(':');
  const [target = '', protocol = ''] = (parts.pop() ?? '').split('/');
  const [published = '', address] = [parts.pop(), parts.join(':')];
  if (!/^(tcp|udp|sctp|)$/i.test(protocol)) return false;
  if (address !== '' && isIP(address.replace(/^\[(.*)\]$/, '$1')) === 0) return false;
  if (target === '0') return false;
  const [inner, outer] = [rangeLength(target), published === '' ? null : rangeLength(published)];
  return inner > 0 && outer !== 0 && (outer === null || outer === inner || inner === 1);
}

/** True if an entry of `ports`, in either form, needs this TCP port of the machine. */
export function publishesTcp(entry: unknown, port: number): boolean {
  const text = isJsonObject(entry)
    ? `${entry['published'] ?? ''}:${entry['target']}/${entry['protocol'] ?? 'tcp'}`
    : String(entry);
  const [, first, last = first, target = ''] =
    /(?:^|:)(\d+)(?:-(\d+))?:([\d-]+)(?:\/tcp)?$/i.exec(withDefaults(text)) ?? [];
  // For a single port of the container, Docker takes any free one of a range.
  const takesAll = first === last || rangeLength(target) > 1;
  return takesAll && Number(first) <= port && port <= Number(last);
}

/** 0 for text that is neither a port nor a range of them. */
function rangeLength(text: string): number {
  const [, first = NaN, last = first] = /^(\d+)(?:-(\d+))?$/.exec(text) ?? [];
  return Number(first) <= Number(last) && Number(last) <= 65_535 ? Number(last) - Number(first) + 1 : 0;
}
