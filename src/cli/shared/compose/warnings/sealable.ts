import { posix } from 'node:path';
import { allowedNames, hasRule } from '../../../../lib/crypto/sealed-env/allowed-envs.js';
import { buildOf } from '../extends.js';
import { splitArguments } from '../shell.js';
import { hasVariable, variablesIn } from '../../../../lib/compose/template.js';
import {
  assignmentsOf,
  dotted,
  eachText,
  listOf,
  type Path,
  type Table,
  tableOf,
  textsOf,
} from '../../../../lib/compose/tree.js';
import { type Application, Groups, listed } from './application.js';
import { ShellUses } from './shell-uses.js';
import { CHOOSES_PEERS, GRANTS_LOGIN, LOADS_CODE, namesPeer, OF_A_SCRIPT, STEERS_START } from './special-variables.js';

// Anybody can seal, so the host chooses the value of every allowed name. That is harmless in two places: as the value of
// an ordinary variable of a container, and as a secret. Every other place gets a warning.

const HOOKS = ['pre_start', 'post_start', 'pre_stop'];

export function* sealableWarnings({ document, services, allowed, entries, script }: Application): Iterable<string> {
  const places = new Groups();
  const note = (names: readonly string[], place: string): void => names.forEach((name) => places.add(name, place));
  const noteAll = (value: unknown, at: Path): void =>
    eachText(value, (text, path) => text.includes('$') && note(variablesIn(text), placeOf(path)), [...at]);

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
        const effect = isPattern ? 'the name and the value of an entry of' : effectOf(variable, runs);
        for (const source of sources.filter((one) => allowed.has(one))) {
          // The program may have a name of its own for the peer.
          const isPeer = namesPeer(source) || value?.includes('spiffe://') === true;
          const said = effect ?? (isPeer ? choosesPeer(variable) : null);
          if (said !== null) note([source], `${said} ${dotted([...path, 'environment'])}`);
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
      if (isElsewhere) note([environment], `the file outside /run/secrets in ${where}`);
      else if (namesPeer(environment)) note([environment], `${choosesPeer(environment)} ${where}`);
    }
    // An argument without a value comes from Compose's own environment.
    for (const [argument, value] of assignmentsOf(buildOf(service['build'])['args']))
      if (value === null && allowed.has(argument)) note([argument], placeOf([...at, 'build', 'args']));
  }
  for (const [key, value] of Object.entries(document)) if (!/^(services$|version$|x-)/.test(key)) noteAll(value, [key]);
  for (const [name, config] of Object.entries(tableOf(document['configs']))) {
    const { environment } = tableOf(config);
    if (typeof environment === 'string' && allowed.has(environment))
      note([environment], `the file of ${dotted(['configs', name])}`);
  }

  for (const [name, effect] of new ShellUses().addScript(script).effects())
    if (allowed.has(name)) note([name], `${name}, ${effect}, in the script that runs before Compose`);

  const logins = [...allowed].filter((name) => GRANTS_LOGIN.test(name));
  if (logins.length > 0)
    yield `anybody can seal ${listed(logins, 32)}, and so log in wherever a script or an image sets a login from it: take it out`;
  if (script.includes('ssh_authorized_keys') && script.includes('user_config'))
    yield 'the script that runs before Compose takes ssh_authorized_keys from user_config, so the host can log in to an OS image with an SSH server';
  const bare = allowedNames(entries.filter(hasRule)).filter((name) => entries.includes(name));
  if (bare.length > 0)
    yield `allowed_envs has ${listed(bare, 32)} with and without a rule, so an OS image that knows no rules allows any value: take the bare name out`;
  const steering = [...allowed].filter((name) => STEERS_START.test(name) && !OF_A_SCRIPT.test(name));
  if (steering.length > 0)
    yield `anybody can seal ${listed(steering, 32)}, which the machine's start script or its docker compose reads: use another name`;
  const alike = new Groups();
  for (const [name, where] of places) alike.add(listed(where, 4), name);
  for (const [where, names] of alike) yield `anybody can seal ${listed(names, 32)}, and so choose ${where}`;
}

/** Null for an ordinary variable. */
function effectOf(variable: string, runs: ReadonlyMap<string, string>): string | null {
  if (LOADS_CODE.test(variable)) return `${variable}, which loads code, in`;
  if (runs.has(variable)) return `${variable}, ${runs.get(variable)}, in`;
  if (GRANTS_LOGIN.test(variable)) return `${variable}, which decides who logs in, in`;
  return CHOOSES_PEERS.test(variable) || namesPeer(variable) ? choosesPeer(variable) : null;
}

const choosesPeer = (variable: string): string => `${variable}, which decides whom the program trusts or talks to, in`;

/** The variables that steer a shell in the container, as in `sh -c "$$START"`. */
function shellEffects(service: Table): ReadonlyMap<string, string> {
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
