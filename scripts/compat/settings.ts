import assert from 'node:assert/strict';
import { registerHooks } from 'node:module';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Checkout, Untyped } from './checkout.ts';

const SERVICES = ['kms', 'agent', 'verifier'];

/** Those of `facts` that hold, found by giving each setting to the parser of its service. */
export async function holdingSettings(checkout: Checkout, facts: readonly string[]): Promise<string[]> {
  const parseVerifierConfig = await checkout.load('parseVerifierConfig');
  const parsers: Untyped = {
    kms: await checkout.load('parseKmsConfig'),
    agent: await checkout.load('parseAgentConfig'),
    verifier: (value: unknown, file: string) => parseVerifierConfig({ value, files: [file] }),
  };
  const holds = (fact: string): boolean => {
    const [, service = '', key = '', verb, json = '0'] =
      /^(\w+) (\S+) (exists|accepts|defaults to)(?: (.+))?$/.exec(fact) ?? [];
    const document = key
      .split('.')
      .reduceRight((inner, part) => (part === '[]' ? [inner] : { [part]: inner }), JSON.parse(json));
    const parse = parsers[service];
    try {
      const parsed = parse(document, 'settings');
      return verb !== 'defaults to' || isDeepStrictEqual(parsed, parse({}, 'settings'));
    } catch (error) {
      return verb === 'exists' && !/unrecognized key|unknown key/i.test(String(error));
    }
  };
  const controls = [
    ...SERVICES.map((service) => `${service} absent exists`),
    'kms core.absent exists',
    'kms rpc.port defaults to 1',
  ];
  assert.deepEqual(controls.filter(holds), [], 'a removed setting or a changed default would go unnoticed');
  return facts.filter(holds);
}

/** Every key of the services' schemas, with its default, its words and its bounds. */
export async function recordSettings(release: Checkout): Promise<string[]> {
  // The modules do not export their schemas.
  const hooks = registerHooks({
    load(url, context, next) {
      const loaded = next(url, context);
      return url.endsWith('?schema') ? { ...loaded, source: `${loaded.source}\nexport { schema, z };` } : loaded;
    },
  });
  const candidates: string[] = [];
  for (const service of SERVICES) {
    const [module = ''] = release.glob(`dist/src/**/config/${service}-config.js`);
    const { schema, z } = await import(join(release.root, `${module}?schema`));
    const described = z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' });
    candidates.push(...candidatesOf([], described).map((fact) => `${service} ${fact}`));
  }
  hooks.deregister();
  return holdingSettings(release, candidates);
}

function candidatesOf(path: readonly string[], schema: Untyped): string[] {
  if (schema.properties)
    return Object.entries(schema.properties).flatMap(([key, inner]) => candidatesOf([...path, key], inner));
  const words = schema.type === 'boolean' ? [true, false] : (schema.enum ?? []);
  const values = [schema.default, schema.const, schema.minimum, schema.maximum, ...words].filter(
    (value) => value !== undefined && value !== null,
  );
  const key = path.join('.');
  return [
    `${key} exists`,
    ...values.map((value) => `${key} accepts ${JSON.stringify(value)}`),
    ...(values.includes(schema.default) ? [`${key} defaults to ${JSON.stringify(schema.default)}`] : []),
    ...(schema.anyOf ?? []).flatMap((part: Untyped) => candidatesOf(path, part)),
    ...(schema.items ? candidatesOf([...path, '[]'], schema.items) : []),
  ];
}
