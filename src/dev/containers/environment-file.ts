// A guest writes the opened secrets to `.decrypted-env`, and systemd reads that file for Compose. The two disagree on
// line ends and backslashes, so a rehearsal takes the same way.
import type { Variables } from '../../crypto/sealed-env/variables.js';

/** As the boot flow writes it (spec/guest-agent.md section 14). It leaves backslashes as they are. */
export function environmentFileText(variables: Variables): string {
  const written = (value: string): string =>
    /[ \t|&;<>()$`\\"'\n]/.test(value) ? `"${value.replaceAll(/["$`]/g, '\\$&').replaceAll('\n', '\\n')}"` : value;
  const names = [...variables.keys()].toSorted();
  return names.map((name) => `${name}=${written(variables.get(name) ?? '')}\n`).join('');
}

/** The values that Compose gets from that file (systemd.exec(5), `EnvironmentFile=`). */
export function asDelivered(variables: Variables): Variables {
  const entries = environmentFileText(variables).matchAll(/^(\w+)=(?:"((?:[^"\\]|\\[^])*)"?)?([^\r\n]*)/gm);
  const unescaped = (text: string): string => text.replaceAll(/\\(["\\`$])/g, '$1');
  return new Map([...entries].map(([, name = '', quoted = '', rest = '']) => [name, unescaped(quoted) + rest]));
}
