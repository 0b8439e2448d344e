// A guest writes the opened secrets to `.decrypted-env`, and systemd reads that file for Compose. The two disagree on
// line ends and backslashes, so a rehearsal takes the same way.
import type { Variables } from '../../../lib/crypto/sealed-env/variables.ts';

/** As the boot flow writes it (notes/guest-agent.md section 14). It leaves backslashes as they are. */
export function environmentFileText(variables: Variables): string {
  const written = (value: string): string =>
    /[ \t|&;<>()$`\\"'\n]/.test(value) ? `"${value.replaceAll(/["$`]/g, '\\$&').replaceAll('\n', '\\n')}"` : value;
  const names = [...variables.keys()].toSorted();
  return names.map((name) => `${name}=${written(variables.get(name) ?? '')}\n`).join('');
}

/** A part in double or single quotes, which the end of the file also closes. */
const QUOTED = /[ \t]*(?:"((?:[^"\\]|\\[^])*)"?|'([^']*)'?)/g;
/** Any number of quoted parts, and then text to the end of the line. A backslash can join lines. */
const ASSIGNMENT = new RegExp(
  String.raw`^(?<name>\w+)=(?<parts>(?:${QUOTED.source})*)(?<rest>(?:[^\\\r\n]|\\[^])*)`,
  'gm',
);

/** The values that Compose gets from that file (systemd.exec(5), `EnvironmentFile=`). @throws Error where systemd fails */
export function asDelivered(variables: Variables): Variables {
  for (const [name, value] of variables)
    if (/\p{Noncharacter_Code_Point}/u.test(value)) throw new Error(`systemd refuses a character of ${name}`);
  const delivered = new Map<string, string>();
  for (const { groups = {} } of environmentFileText(variables).matchAll(ASSIGNMENT)) {
    const { name = '', parts = '', rest = '' } = groups;
    const quoted = parts.replaceAll(QUOTED, (_part, double?: string, single?: string) =>
      double === undefined ? (single ?? '') : double.replaceAll(/\\(?:(["\\`$])|\n)/g, '$1'),
    );
    const unquoted = rest.replace(/^[ \t]+/, '').replaceAll(/\\[\r\n]|\\([^])|[ \t]+$/g, '$1');
    delivered.set(name, quoted + unquoted);
  }
  return delivered;
}
