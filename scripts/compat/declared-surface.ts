import { execFileSync } from 'node:child_process';
import { basename, join } from 'node:path';
import type { Command } from 'commander';
import type { Checkout, Untyped } from './checkout.ts';
import { typeScriptFacts } from './typescript-surface.ts';

/** The parts of the public surface that can be read without starting a service. */
export const DECLARED: Readonly<Record<string, (checkout: Checkout) => string[] | Promise<string[]>>> = {
  commands: async (checkout) => commandFacts('dstack', await checkout.call('createProgram')),
  routes: (checkout) =>
    checkout
      .glob('openapi/*.json')
      .flatMap((file) => routeFacts(basename(file, '.json'), JSON.parse(checkout.read(file)))),
  // A development system shows only some metrics: it fetches no collateral, and keeps its machine's figures private.
  'metric-names': (checkout) =>
    checkout
      .glob('src/**/*.ts')
      .flatMap(
        (file) => checkout.read(file).match(/(?<=')(dstack|system|disk)_\w+(?=',\s+(help: )?['"`][A-Z])/g) ?? [],
      ),
  exports: exportFacts,
  typescript: typeScriptFacts,
  python: ({ root }) =>
    execFileSync('python3', ['-B', join(import.meta.dirname, 'python_surface.py'), join(root, 'sdk/python')], {
      encoding: 'utf8',
    })
      .trim()
      .split('\n'),
  rust: (checkout) => checkout.glob('sdk/rust/src/*.rs').flatMap((file) => rustFacts(checkout.read(file))),
};

function commandFacts(name: string, { options, registeredArguments: operands, commands }: Command): string[] {
  const required = options.filter(({ mandatory }) => mandatory).map(({ long }) => long);
  return [
    `${name} requires ${[`${operands.filter((operand) => operand.required).length} operands`, ...required].join(', ')}`,
    ...operands.flatMap(({ argChoices = ['any'] }, i) =>
      argChoices.map((choice) => `${name} operand ${i + 1} may be ${choice}`),
    ),
    ...options.flatMap((option) => [
      ...[option.long, option.short].flatMap((flag) =>
        flag ? `${name} ${flag}${option.required ? ' <value>' : ''}` : [],
      ),
      ...(option.argChoices ?? []).map((choice) => `${name} ${option.long} may be ${choice}`),
      ...(option.defaultValue ? [`${name} ${option.long} defaults to ${JSON.stringify(option.defaultValue)}`] : []),
    ]),
    ...commands.flatMap((command) =>
      [command.name(), ...command.aliases()].flatMap((word) => commandFacts(`${name} ${word}`, command)),
    ),
  ];
}

/** The OpenAPI documents are generated from the routing tables, and CI checks them for drift. */
function routeFacts(listener: string, { paths, components }: Untyped): string[] {
  const fields = (path: string, schema: Untyped): string[] => {
    if (schema === undefined) return [];
    if (schema.$ref) return fields(path, components.schemas[basename(schema.$ref)]);
    return [
      ...[schema.type ?? []].flat().map((type) => `${path}: ${type}`),
      ...(schema.oneOf ?? schema.anyOf ?? schema.allOf ?? []).flatMap((part: Untyped) => fields(path, part)),
      ...fields(`${path}[]`, schema.items),
      ...Object.entries(schema.properties ?? {}).flatMap(([key, inner]) => fields(`${path}.${key}`, inner)),
    ];
  };
  const body = (path: string, message: Untyped): string[] =>
    fields(path, message?.content?.['application/json']?.schema);
  const routes = Object.entries<Untyped>(paths).flatMap(([path, verbs]) =>
    Object.entries<Untyped>(verbs).flatMap(([verb, { parameters = [], requestBody, responses }]) => {
      const route = `${listener} ${verb.toUpperCase()} ${path}`;
      return [
        route,
        ...parameters.map((parameter: Untyped) => `${route} ${parameter.in} ${parameter.name}`),
        ...body(`${route} request`, requestBody),
        ...body(`${route} response`, responses['200']),
      ];
    }),
  );
  return [...routes, ...fields(`${listener} error`, components.schemas.Error)];
}

async function exportFacts(checkout: Checkout): Promise<string[]> {
  const { bin, exports } = JSON.parse(checkout.read('package.json'));
  const sdk = JSON.parse(checkout.read('sdk/typescript/package.json'));
  const facts = [
    ...Object.keys(bin).map((name) => `command ${name}`),
    ...Object.keys(exports).map((path) => join('dstack-node', path)),
    ...Object.entries<object>(sdk.exports).flatMap(([path, target]) =>
      Object.keys(target).map((condition) => `${join(sdk.name, path)} for ${condition}`),
    ),
  ];
  const modules = {
    'dstack-node/client': exports['./client'].default,
    'dstack-node/verify': exports['./verify'].default,
    [sdk.name]: 'dist/sdk/typescript/src/index.js',
  };
  for (const [name, file] of Object.entries<string>(modules))
    for (const [key, value] of Object.entries(await import(join(checkout.root, file))))
      facts.push(`${name} ${key}: ${typeof value}`);
  return facts;
}

/** Relies on rustfmt: an item starts and ends in the first column. */
function rustFacts(source: string): string[] {
  const code = source.replaceAll(/^\s*\/\/.*\n/gm, '');
  const items = code.matchAll(
    /^(?:#\[derive\((.*)\)\]\n(?:#.*\n)*)?((?:pub struct|pub enum|impl)\b.*) \{(?:\}|\n([^]*?)^\})/gm,
  );
  const members = [...items].flatMap(([, derived, head = '', inner = '']) => {
    const found = inner.match(head.startsWith('pub enum') ? /^ {4}\w.*/gm : /pub fn [^{]+|pub \w+: .*/g) ?? [];
    const traits = derived?.split(', ').map((trait) => `derives ${trait}`) ?? [];
    return [...traits, ...found].map(
      (member) =>
        `${head} / ${member
          .replaceAll(/\s+/g, ' ')
          .replace(/[ ,]+$/, '')
          .trim()}`,
    );
  });
  const exported = [...code.matchAll(/^pub use \w+::([^;]+)/gm)].flatMap(([, names = '']) => names.match(/\w+/g) ?? []);
  // A program cannot tell a `Debug` that is written out from a derived one.
  const debug = [...code.matchAll(/^impl fmt::Debug for (\w+)/gm)].map(
    ([, name]) => `pub struct ${name} / derives Debug`,
  );
  return [...members, ...debug, ...exported.map((name) => `pub use ${name}`)];
}
