import assert from 'node:assert/strict';
import { registerHooks } from 'node:module';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Checkout, Untyped } from './checkout.ts';

const SERVICES = ['kms', 'agent', 'verifier'];

const POLICY = { type: 'webhook', webhook: { url: 'http://127.0.0.1:8000' } };
/** A KMS needs a policy, and a way to hand its root over. Each setting is tried beside either way. */
const KMS_BASES = [
  { core: { auth_api: POLICY, admin: { auth_token_hash: '0'.repeat(64) } } },
  { core: { auth_api: POLICY, handover: 'insecure-always' } },
];

/** Those of `facts` that hold. A key must be in its service's schema, and a value is given to that service's parser. */
export async function holdingSettings(checkout: Checkout, facts: readonly string[]): Promise<string[]> {
  const parseVerifierConfig = await checkout.load('parseVerifierConfig');
  const parsers: Untyped = {
    kms: await checkout.load('parseKmsConfig'),
    agent: await checkout.load('parseAgentConfig'),
    verifier: (value: unknown, file: string) => parseVerifierConfig({ value, files: [file] }),
  };
  const merge = await checkout.load('mergeDocuments');
  const declared = new Set(await declaredSettings(checkout));
  const holds = (fact: string): boolean => {
    const [, service = '', key = '', verb, json = '0'] =
      /^(\w+) (\S+) (exists|accepts|defaults to)(?: (.+))?$/.exec(fact) ?? [];
    if (verb === 'exists') return declared.has(fact);
    const document = key
      .split('.')
      .reduceRight((inner, part) => (part === '[]' ? [inner] : { [part]: inner }), JSON.parse(json));
    return (service === 'kms' ? KMS_BASES : [{}]).some((base) => {
      const parse = (more: object): unknown => parsers[service](merge(base, more), 'settings');
      try {
        const parsed = parse(document);
        return verb !== 'defaults to' || isDeepStrictEqual(parsed, parse({}));
      } catch {
        return false;
      }
    });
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
  return holdingSettings(release, await declaredSettings(release));
}

async function declaredSettings(release: Checkout): Promise<string[]> {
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
  return candidates;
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
