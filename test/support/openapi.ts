import { readFileSync } from 'node:fs';
import { Ajv2020 } from 'ajv/dist/2020.js';
import { expect } from 'vitest';

interface Choices {
  readonly enum?: readonly string[];
}

interface Operation {
  readonly requestBody?: { readonly content: { readonly 'application/json': { readonly example?: object } } };
  readonly parameters?: readonly { readonly name: string; readonly required?: true; readonly schema: Choices }[];
  readonly responses: Readonly<Record<string, { readonly content?: Readonly<Record<string, object>> }>>;
}

type Paths = Readonly<Record<string, Readonly<Record<'get' | 'post', Operation>>>>;

export interface DescribedCall {
  readonly path: string;
  readonly verb: 'get' | 'post';
  /** The documented example, or {}. */
  readonly example: Record<string, unknown>;
  /** The request has fields, but the document has no example of them, so the call may well be refused. */
  readonly lacksExample?: boolean;
}

export interface ReceivedAnswer {
  readonly status: number;
  readonly contentType: string;
  readonly body: string;
}

/** The documents let responses grow, but today's services must send no field that today's documents lack. */
function closing(key: string, value: unknown): unknown {
  const isSchema = typeof value === 'object' && value !== null && 'properties' in value && key !== 'properties';
  return isSchema ? { ...value, additionalProperties: false } : value;
}

/** An OpenAPI document of `openapi/`, with its calls and a check of their answers. */
export class OpenapiDocument {
  readonly text: string;
  readonly #paths: Paths;
  readonly #ajv = new Ajv2020({ strict: false, allErrors: true });

  constructor(name: string) {
    this.text = readFileSync(new URL(`../../openapi/${name}.json`, import.meta.url), 'utf8');
    const document = JSON.parse(this.text, closing) as { readonly paths: Paths };
    this.#paths = document.paths;
    this.#ajv.addSchema(document, 'document');
  }

  /** Every operation. The query of a GET is made of the example of the POST on the same path, and of required choices. */
  get calls(): readonly DescribedCall[] {
    return Object.entries(this.#paths).flatMap(([path, operations]) =>
      (Object.keys(operations) as ('get' | 'post')[]).map((verb) => {
        const { example } = operations.post?.requestBody?.content['application/json'] ?? { example: {} };
        const choices = (operations[verb].parameters ?? []).flatMap(({ name, required, schema }) =>
          required && schema.enum ? [[name, schema.enum[0]] as const] : [],
        );
        return {
          path,
          verb,
          example: { ...example, ...Object.fromEntries(choices) },
          lacksExample: example === undefined,
        };
      }),
    );
  }

  /** Fails unless the answer has a documented status and type, and a body of the documented form. */
  check({ path, verb }: DescribedCall, { status, contentType, body }: ReceivedAnswer): void {
    const what = `${verb} ${path}: ${status} ${contentType} ${body.slice(0, 300)}`;
    const { responses } = this.#paths[path]?.[verb] ?? { responses: {} };
    const key = String(status) in responses ? String(status) : 'default';
    if (body === '' && key in responses && responses[key]?.content === undefined) return;
    const [type = ''] = contentType.split(';');
    expect(Object.keys(responses[key]?.content ?? {}), what).toContain(type);
    if (type !== 'application/json') return;
    const pointer = ['paths', path, verb, 'responses', key, 'content', type, 'schema'];
    const encoded = pointer.map((part) => encodeURIComponent(part.replaceAll('~', '~0').replaceAll('/', '~1')));
    const validate = this.#ajv.compile({ $ref: `document#/${encoded.join('/')}` });
    expect(validate(JSON.parse(body)) ? [] : validate.errors, what).toEqual([]);
  }
}
