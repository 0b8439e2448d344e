import { dirname, join } from 'node:path';
import { parseAst } from 'rolldown/parseAst';
import type { Checkout, Untyped } from './checkout.ts';

const ENTRIES = {
  'dstack-node/verify': 'dist/src/verifier/library.d.ts',
  'dstack-node/client': 'dist/src/client/index.d.ts',
  '@dstack/sdk': 'dist/sdk/typescript/src/index.d.ts',
};
/** Types that callers build: a new required member breaks them. */
const INPUT = /Options$|^Expected|Policy$|Rules$|Services$|^Sources$/;

interface Declaration {
  readonly node: Untyped;
  /** Source of a node of the same file, on one line and without comments. */
  readonly text: (node: Untyped) => string;
}

/** Signatures of everything exported, cut up so that a new member, optional parameter or union case only adds facts. */
export function typeScriptFacts(checkout: Checkout): string[] {
  return Object.entries(ENTRIES).flatMap(([entry, file]) =>
    exportsOf(checkout, file).flatMap(([name, declaration]) =>
      declarationFacts(name, declaration).map((fact) => `${entry} ${fact}`),
    ),
  );
}

function exportsOf(checkout: Checkout, file: string): (readonly [string, Declaration])[] {
  const source = checkout.read(file);
  const text = ({ start, end }: Untyped): string =>
    source
      .slice(start, end)
      .replaceAll(/\/\*[^]*?\*\//g, '')
      .replaceAll(/\s+/g, ' ');
  return parseAst(source, { lang: 'dts' }).body.flatMap((statement: Untyped) => {
    if (!statement.type.startsWith('Export')) return [];
    const node = statement.declaration?.declarations?.[0] ?? statement.declaration;
    if (node) return [[node.id.name, { node, text }]];
    if (!statement.source) return [];
    const theirs = exportsOf(checkout, join(dirname(file), statement.source.value.replace(/[jt]s$/, 'd.ts')));
    const named = ({ local, exported }: Untyped): unknown[] =>
      theirs.filter(([name]) => name === local.name).map(([, declaration]) => [exported.name, declaration]);
    return statement.specifiers?.flatMap(named) ?? theirs;
  });
}

function declarationFacts(name: string, { node, text }: Declaration): string[] {
  const typeFacts = (path: string, type: Untyped): string[] => {
    if (!type) return [];
    if (/^TS(TypeAnnotation|ParenthesizedType)$/.test(type.type)) return typeFacts(path, type.typeAnnotation);
    if (type.types) return type.types.flatMap((part: Untyped) => typeFacts(path, part));
    if (type.params) return signatureFacts(path, type);
    return type.members ? memberFacts(path, type.members) : [`${path}: ${text(type)}`];
  };
  const signatureFacts = (path: string, { params, returnType }: Untyped): string[] => [
    `${path} requires ${params.filter(({ optional }: Untyped) => !optional).length} arguments`,
    ...params.flatMap(({ typeAnnotation }: Untyped, i: number) =>
      typeFacts(`${path} argument ${i + 1}`, typeAnnotation),
    ),
    ...typeFacts(`${path} result`, returnType),
  ];
  const memberFacts = (path: string, members: readonly Untyped[]): string[] =>
    members.flatMap((member) =>
      typeFacts(
        `${path}.${member.key ? text(member.key) : '[]'}${member.optional ? '?' : ''}`,
        member.params ? member : (member.typeAnnotation ?? member.value),
      ),
    );
  const members: readonly Untyped[] | undefined = node.body?.body;
  if (members === undefined)
    return [name, ...typeFacts(name, node.params ? node : (node.typeAnnotation ?? node.id.typeAnnotation))];
  const required = members.filter(({ key, optional }) => key && !optional).map(({ key }) => text(key));
  return [
    name,
    ...[node.extends ?? node.superClass ?? []].flat().map((base) => `${name} extends ${text(base)}`),
    ...(INPUT.test(name) ? [`${name} requires ${required.toSorted().join(', ') || 'nothing'}`] : []),
    ...memberFacts(name, members),
  ];
}
