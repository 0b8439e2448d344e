// The OpenAPI document of one listener, from its methods, its mounts and its plain URLs.
import { prpcFields } from '../../dist/src/http/prpc/field-shape.js';
import { CONSTRAINTS } from './constraints.mjs';
import { EXAMPLES } from './examples.mjs';
import { PLAIN_URLS } from './plain-urls.mjs';
import { commentOf, Schemas } from './schemas.mjs';

const ERROR = {
  type: 'object',
  description: 'Why the call failed.',
  properties: {
    error: { type: 'string', description: 'For people.' },
    code: { type: 'string', description: 'For programs, such as INVALID_ARGUMENT.' },
    hint: { type: 'string', description: 'The path that was probably meant.' },
    kms_code: { type: 'string', description: 'The code with which its KMS refused a Guest Agent.' },
    reason: { type: 'string', description: 'SESSION_NOT_BOUND if a KMS wants the session bound.' },
  },
  required: ['error', 'code'],
};

const ATTESTED = {
  type: 'mutualTLS',
  description: 'A client certificate with an attestation in it (RA-TLS), signed by the CA that GetTempCaCert gives.',
};

/** The answer of an admin listener to a missing or wrong token has no body. */
const NO_TOKEN = { 401: { description: 'The token is missing or wrong.' } };

/**
 * @param token describes the bearer token that a setting can demand; `isGate` if every path needs it then
 * @param served what the services give (`Served`)
 * @param mounts where they are mounted (`PrpcMount`)
 * @param comments registry of the proto files with their comments
 */
export function openapiDocument({ title, description, served, mounts, token }, comments) {
  const schemas = new Schemas(comments);
  const paths = {};
  for (const route of served.plain) {
    const operation = PLAIN_URLS[route.procedure];
    if (operation === undefined) throw new Error(`scripts/openapi/plain-urls.mjs lacks ${route.procedure}`);
    paths[route.withName ? `${route.path}{name}` : route.path] = {
      [route.verb.toLowerCase()]: { ...operation, tags: ['plain URLs'] },
    };
  }
  for (const mount of mounts) Object.assign(paths, prpcPaths(mount, served, paths, schemas, comments));
  if (token?.isGate)
    for (const operation of Object.values(paths).flatMap(Object.values))
      operation.responses = { ...operation.responses, ...NO_TOKEN };
  const isAttested = [...served.access.values()].some(({ kind }) => kind === 'attested');
  const securitySchemes = {
    ...(isAttested && { attestation: ATTESTED }),
    ...(token && { token: { type: 'http', scheme: 'bearer', description: token.description } }),
  };
  return {
    openapi: '3.1.0',
    info: { title, description, version: '1', license: { name: 'Apache-2.0', identifier: 'Apache-2.0' } },
    // The empty alternative is the listener without that setting.
    ...(token && { security: [{}, { token: [] }] }),
    paths: Object.fromEntries(Object.entries(paths).toSorted(([a], [b]) => (a < b ? -1 : 1))),
    components: {
      schemas: { Error: ERROR, ...schemas.all },
      ...(isAttested || token ? { securitySchemes } : {}),
    },
  };
}

function prpcPaths({ mount, service, absent = [], removed = {}, statuses = {} }, served, taken, schemas, comments) {
  const prefix = mount === '/' ? '' : mount;
  const paths = {};
  for (const { method, rules } of served.bindings) {
    if (method.parent.typeName !== service.typeName) continue;
    if (absent.includes(method.name) || method.name in removed) continue;
    const path = `${prefix}/${method.name}`;
    const comment = commentOf(comments.getService(service.typeName).methods.find(({ name }) => name === method.name));
    const procedure = `${service.typeName}/${method.name}`;
    const [summary] = comment.split(/(?<=\.) /);
    const id = path.slice(1).replaceAll('/', '.');
    const common = {
      summary,
      ...(comment === summary ? {} : { description: comment }),
      tags: [service.typeName],
      ...(served.access.get(procedure).kind === 'attested' ? { security: [{ attestation: [] }] } : {}),
      responses: responses(method, rules, statuses, schemas),
    };
    const fields = prpcFields(method.input);
    const post = {
      operationId: id,
      ...common,
      ...body(method.input, fields, EXAMPLES[procedure], schemas, rules.exact),
    };
    const get = { operationId: `${id}.get`, ...common, ...parameters(method.input, fields, schemas) };
    const hasGet = !rules.postOnly && !rules.exact && taken[path]?.get === undefined && fields.every(isScalar);
    paths[path] = { ...taken[path], ...(hasGet ? { get } : {}), post };
  }
  return paths;
}

const isScalar = ({ value, repeated }) => value.message === null && !repeated;

/** Required even without fields: a POST that has no content type is answered in protobuf. */
function body(input, fields, example, schemas, isExact) {
  const required = (json) => ({ requestBody: { required: true, content: { 'application/json': json } } });
  if (fields.length === 0) return required({ schema: { type: 'object' }, example: {} });
  return required({ schema: schemas.refer(input, isExact ? 'exact' : true), example });
}

function parameters(input, fields, schemas) {
  if (fields.length === 0) return {};
  const constraints = CONSTRAINTS[input.typeName] ?? {};
  const one = (field) => ({
    name: field.name,
    in: 'query',
    description: schemas.commentOfField(input, field),
    ...(field.name in constraints ? { required: true } : {}),
    schema: { ...schemas.valueOf({ ...field, nullable: false }, true), ...constraints[field.name] },
  });
  return { parameters: fields.map(one) };
}

function responses({ output }, { rawField }, statuses, schemas) {
  const isEmpty = output.typeName === 'google.protobuf.Empty';
  const json = { schema: isEmpty ? { type: 'null' } : schemas.refer(output, false) };
  const raw = rawField === '' ? {} : { 'application/octet-stream': {} };
  const error = {
    description: 'Refused or failed.',
    content: { 'application/json': { schema: { $ref: '#/components/schemas/Error' } } },
  };
  const further = [...new Set(Object.values(statuses))].map((status) => [status, error]);
  return Object.fromEntries([
    [200, { description: 'The answer.', content: { 'application/json': json, ...raw } }],
    [400, error],
    ...further,
    // Limits and tokens have statuses of their own.
    ['default', error],
  ]);
}
