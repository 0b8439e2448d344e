import { buildOf } from '../extends.ts';
import { withDefaults } from '../template.ts';
import { assignmentsOf, dotted, eachText, listOf, type Path } from '../tree.ts';
import { type Application, listed } from './application.ts';

// The measured file is no secret. Whether a text is one can only be guessed, from its name or its form.

const SECRET_NAME =
  /(PASSWORD|PASSWD|PASSPHRASE|SECRET|MNEMONIC|APIKEY|AUTHTOKEN|(^|[_.-])(PASS|PWD|TOKEN|SEED_PHRASE|CREDENTIALS?|(API|PRIVATE|SECRET|ACCESS|MASTER|SIGNING|ENCRYPTION|LICENSE|AUTH|APP|ADMIN)[_-]KEY(_BASE)?))$/i;
const NO_SECRET_NAME = /^(OLD)?PWD$|(PROXY|FASTCGI|UWSGI|GRPC)_PASS$|(EMPTY|RANDOM|HASHED)_\w{0,8}PASSWORD$/i;
/** A switch, a path, a reference, a placeholder, or the hash of a password. */
const NO_SECRET_VALUE = /^((true|false|yes|no|on|off|none|null|0|1)?$|\.{0,2}\/|[$<{%`]|https?:\/\/)/i;

const NEEDS_A_VARIABLE = /\$([A-Za-z_]|\{\w+(\}|:?\?))/;

const IN_A_URL = /:\/\/[^\s/:@]{0,256}:[^\s/@$<{]{1,256}@/;
const PRIVATE_KEY = /-----BEGIN [A-Z ]{0,16}PRIVATE KEY-----\s{1,64}[\w+/]{16}|AGE-SECRET-KEY-1\w{16}/;
const AS_AN_OPTION = /(?:^|\s)--([\w.-]{1,64})[= ]["']?([^\s"'-][^\s"']{0,256})/g;
/** In a file or a script, only what is plainly a constant: `name = "text"`, or `NAME=text`. */
const AS_A_SETTING =
  /^[ \t]{0,64}(?:export |ENV |ARG )?(?:"?([\w.-]{1,64})"? ?[=:] ?["']([^"'\n]{1,256})["']|([A-Z\d_]{1,64})=([\w+/.@-]{1,256}))[,;]?$/gm;

const isSecret = (name: string, value: string): boolean =>
  (SECRET_NAME.test(name) || name === 'requirepass') && !NO_SECRET_NAME.test(name) && !NO_SECRET_VALUE.test(value);

export function* clearSecretWarnings({ document, services, script, isPublic }: Application): Iterable<string> {
  const places: string[] = [];
  const verdicts = new Map<string, boolean>();
  const search = (value: unknown, at: Path): void =>
    eachText(
      value,
      (text, path) => {
        if (!verdicts.has(text)) verdicts.set(text, holdsSecret(withDefaults(text)));
        if (verdicts.get(text) === true) places.push(dotted(path.filter((key) => typeof key === 'string')));
      },
      [...at],
    );

  for (const [name, { environment, command, ...rest }] of services) {
    const at = ['services', name];
    for (const [key, entries] of Object.entries({ environment, 'build.args': buildOf(rest['build'])['args'] }))
      for (const [variable, value] of assignmentsOf(entries)) {
        if (
          value !== null &&
          isSecret(variable, withDefaults(value)) &&
          !NEEDS_A_VARIABLE.test(value.replaceAll('$$', ''))
        )
          places.push(dotted([...at, key, variable]));
        else search(value, [...at, key, variable]);
      }
    search(listOf(command).join(' '), [...at, 'command']);
    search(rest, at);
  }
  for (const key of ['configs', 'volumes', 'include']) search(document[key], [key]);
  if (holdsSecret(script)) places.push('the script that runs before Compose');
  const readers = isPublic ? 'will be public' : 'can be read by the host and by every verifier';
  if (places.length > 0)
    yield `${listed(places, 24)}: what looks like a secret is written out, and ${readers}; seal it instead`;
}

function holdsSecret(text: string): boolean {
  if (IN_A_URL.test(text) || PRIVATE_KEY.test(text)) return true;
  for (const [, name = '', value = ''] of text.matchAll(AS_AN_OPTION)) if (isSecret(name, value)) return true;
  for (const [, name, value, bare = '', word = ''] of text.matchAll(AS_A_SETTING))
    if (isSecret(name ?? bare, value ?? word)) return true;
  return false;
}
