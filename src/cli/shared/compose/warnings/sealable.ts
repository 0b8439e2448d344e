import { posix } from 'node:path';
import { allowedNames, hasRule } from '../../../../lib/crypto/sealed-env/allowed-envs.ts';
import { buildOf } from '../extends.ts';
import { splitArguments } from '../shell.ts';
import { hasVariable, variablesIn } from '../template.ts';
import {
  assignmentsOf,
  dotted,
  eachText,
  listOf,
  type Path,
  shortened,
  type Table,
  tableOf,
  textsOf,
} from '../tree.ts';
import { type Application, type Finding, Groups, listed, type UnmeasuredCode } from './application.ts';
import { isPinned } from './images.ts';
import { type Effect, ShellUses } from './shell-uses.ts';
import {
  anyOf,
  CHOOSES_PEERS,
  CHOOSES_START,
  GRANTS_LOGIN,
  LOADS_CODE,
  namesPeer,
  OF_A_SCRIPT,
  STEERS_START,
} from './special-variables.ts';

// Anybody can seal, so the host chooses the value of every allowed name. That is harmless in two places: as the value of
// an ordinary variable of a container, and as a secret. Every other place gets a warning.

export const HOOKS = ['pre_start', 'post_start', 'pre_stop'];

/** These keys of a service choose neither its code nor its rights. Every other key is taken to do so. */
const CHOOSES_NO_CODE = anyOf(String.raw`
  annotations attach blkio_config container_name cpu\w+ depends_on deploy dns\w* domainname expose external_links extra_hosts
  hostname labels links logging mac_address mem\w+ networks oom_\w+ pids_limit ports restart scale shm_size stdin_open
  stop_grace_period stop_signal tty ulimits`);

export function* sealableWarnings({
  document,
  services,
  variables,
  allowed,
  entries,
  script,
  scripts,
}: Application): Iterable<Finding> {
  const places = new Groups();
  const unmeasured: UnmeasuredCode[] = [];
  const isOfMachine = (name: string): boolean => CHOOSES_START.test(name) && !allowed.has(name);
  /** @param codeAt the place for `insecure_unmeasured`, if the value chooses code */
  const note = (names: readonly string[], choice: string, codeAt: Path | null): void => {
    for (const name of names.filter((one) => !isOfMachine(one))) {
      places.add(name, choice);
      if (codeAt === null) continue;
      const subject = codeAt.at(-1) === name ? {} : { subject: shortened(name) };
      unmeasured.push({
        place: dotted(codeAt),
        ...subject,
        cause: `anybody can seal ${shortened(name)}, and so choose ${choice}`,
      });
    }
  };
  const noteAll = (value: unknown, at: Path): void =>
    eachText(
      value,
      (text, path) => text.includes('$') && note(variablesIn(text), placeOf(path), codePlaceOf(path, text)),
      [...at],
    );

  for (const [name, service] of services) {
    const at = ['services', name];
    const runs = shellEffects(service);
    const noteContainer = ({ environment, ...rest }: Table, path: Path): void => {
      for (const [variable, value] of assignmentsOf(environment)) {
        const isPattern = Array.isArray(environment) && hasVariable(variable);
        const sources = isPattern
          ? variablesIn(`${variable}=${value}`)
          : value === null
            ? [variable]
            : variablesIn(value);
        const effect = isPattern ? ANY_ENTRY : effectOf(variable, runs);
        const entry = [...path, 'environment', ...(isPattern ? [] : [variable])];
        for (const source of sources.filter((one) => allowed.has(one))) {
          // The program may have a name of its own for the peer.
          const isPeer = namesPeer(source) || value?.includes('spiffe://') === true;
          const said = effect ?? (isPeer ? choosesPeer(variable) : null);
          if (said !== null)
            note([source], `${said.clause} ${dotted([...path, 'environment'])}`, said.isCode ? entry : null);
        }
      }
      for (const [key, value] of Object.entries(rest)) {
        if (HOOKS.includes(key) && path === at)
          for (const hook of listOf(value)) noteContainer(tableOf(hook), [...at, key]);
        else if (!key.startsWith('x-') && key !== 'develop') noteAll(value, [...path, key]);
      }
    };
    noteContainer(service, at);
    for (const secret of listOf(service['secrets'])) {
      const { source = secret, target } = tableOf(secret);
      const { environment } = tableOf(tableOf(document['secrets'])[String(source)]);
      const isElsewhere =
        typeof target === 'string' && !posix.resolve('/run/secrets', target).startsWith('/run/secrets/');
      if (typeof environment !== 'string' || !allowed.has(environment)) continue;
      const where = dotted([...at, 'secrets']);
      if (isElsewhere) note([environment], `the file outside /run/secrets in ${where}`, [...at, 'secrets']);
      else if (namesPeer(environment)) note([environment], `${choosesPeer(environment).clause} ${where}`, null);
    }
    // An argument without a value comes from Compose's own environment.
    for (const [argument, value] of assignmentsOf(buildOf(service['build'])['args']))
      if (value === null && allowed.has(argument))
        note([argument], placeOf([...at, 'build', 'args']), [...at, 'build']);
  }
  for (const [key, value] of Object.entries(document)) if (!/^(services$|version$|x-)/.test(key)) noteAll(value, [key]);
  for (const [name, config] of Object.entries(tableOf(document['configs']))) {
    const { environment } = tableOf(config);
    if (typeof environment === 'string' && allowed.has(environment))
      note([environment], `the file of ${dotted(['configs', name])}`, ['configs', name]);
  }

  for (const [key, text] of scripts)
    for (const [name, { clause, isCode }] of new ShellUses().addScript(text).effects())
      if (allowed.has(name))
        note([name], `${name}, ${clause}, in the script that runs before Compose`, isCode ? [key] : null);

  for (const name of variables.filter(isOfMachine))
    yield `Compose takes ${name} from the machine's start script, since sealing it would let the host choose code. For the container's own value, write $$${name}. For a sealed value, use another name`;
  const logins = [...allowed].filter((name) => GRANTS_LOGIN.test(name));
  if (logins.length > 0)
    yield `anybody can seal ${listed(logins, 32)}, and so log in wherever a script or an image sets a login from it: take it out`;
  if (script.includes('ssh_authorized_keys') && script.includes('user_config'))
    yield 'the script that runs before Compose takes ssh_authorized_keys from user_config, so the host can log in to an OS image with an SSH server';
  const bare = allowedNames(entries.filter(hasRule)).filter((name) => entries.includes(name));
  if (bare.length > 0)
    yield `allowed_envs has ${listed(bare, 32)} with and without a rule, so an OS image that knows no rules allows any value: take the bare name out`;
  const steering = [...allowed].filter((name) => STEERS_START.test(name) && !OF_A_SCRIPT.test(name));
  if (steering.length > 0) yield steersStart(steering);
  for (const name of steering)
    if (CHOOSES_START.test(name)) yield { place: dotted(['allowed_envs', name]), cause: steersStart([name]) };
  yield* unmeasured;
  const alike = new Groups();
  for (const [name, where] of places) alike.add(listed(where, 4), name);
  for (const [where, names] of alike) yield `anybody can seal ${listed(names, 32)}, and so choose ${where}`;
}

const steersStart = (names: readonly string[]): string =>
  `anybody can seal ${listed(names, 32)}, which the machine's start script or its docker compose reads: use another name`;

const ANY_ENTRY: Effect = { clause: 'the name and the value of an entry of', isCode: true };

/** Null for an ordinary variable. */
function effectOf(variable: string, runs: ReadonlyMap<string, Effect>): Effect | null {
  if (LOADS_CODE.test(variable)) return { clause: `${variable}, which loads code, in`, isCode: true };
  const inShell = runs.get(variable);
  if (inShell !== undefined) return { ...inShell, clause: `${variable}, ${inShell.clause}, in` };
  if (GRANTS_LOGIN.test(variable)) return { clause: `${variable}, which decides who logs in, in`, isCode: false };
  return CHOOSES_PEERS.test(variable) || namesPeer(variable) ? choosesPeer(variable) : null;
}

const choosesPeer = (variable: string): Effect => ({
  clause: `${variable}, which decides whom the program trusts or talks to, in`,
  isCode: false,
});

/** Gives the place for `insecure_unmeasured` of a text with a variable, or null if that text chooses no code. */
function codePlaceOf(path: Path, text: string): Path | null {
  const [top, , key, inner] = path;
  if (top === 'name' || top === 'networks') return null;
  if (top !== 'services') return path.slice(0, top === 'include' ? 1 : 2);
  // A digest fixes the image, whichever registry or tag stands before it.
  const isHarmless = key === 'image' ? isPinned(text) : CHOOSES_NO_CODE.test(String(key));
  return isHarmless || (key === 'healthcheck' && inner !== 'test') ? null : path.slice(0, 3);
}

/** The variables that steer a shell in the container, as in `sh -c "$$START"`. */
function shellEffects(service: Table): ReadonlyMap<string, Effect> {
  const { test } = tableOf(service['healthcheck']);
  const hooks = HOOKS.flatMap((key) => listOf(service[key]).map((hook) => tableOf(hook)['command']));
  const uses = new ShellUses();
  for (const command of [service['command'], service['entrypoint'], listOf(test), ...hooks]) {
    const words = typeof command === 'string' ? splitArguments(command) : textsOf(command);
    // Only a shell would expand a variable, and the image's entry point may be one. So each argument is read as a script.
    for (const word of words) uses.addScript(word.replaceAll(/\$(\$?)/g, '$1'));
  }
  return uses.effects();
}

function placeOf(path: Path): string {
  const end = path.findIndex((key) => typeof key === 'number');
  const keys = (end === -1 ? path : path.slice(0, end)).slice(0, 4);
  if (keys[0] === 'configs' && keys[2] === 'content') return `part of the file in ${dotted(keys)}`;
  const isCommand = keys[0] === 'services' && /^(command|entrypoint|test|dockerfile_inline)$/.test(String(keys.at(-1)));
  return isCommand ? `part of what runs in ${dotted(keys)}` : dotted(keys);
}
