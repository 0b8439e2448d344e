// Writes docs/reference/api.md from the comments of proto/dstack.
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createFileRegistry, fromBinary, getOption, ScalarType } from '@bufbuild/protobuf';
import type { AnyDesc, DescEnum, DescField, DescMessage, DescService } from '@bufbuild/protobuf';
import { nestedTypes } from '@bufbuild/protobuf/reflect';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { getComments } from '@bufbuild/protoplugin';
import { prpc_name } from '../gen/dstack/options/v1/options_pb.ts';

type Definition = DescService | DescMessage | DescEnum;

const root = join(import.meta.dirname, '..');
const PAGE = 'docs/reference/api.md';
const INTRODUCTION = `# API reference

[The public API](../api.md) shows the main calls with their responses. This page has every method, and is generated from the
[protos](../../proto) by \`npm run gen\`.

Connect, gRPC and gRPC-Web serve each method at \`/<package>.<Service>/<Method>\`, with server reflection. For the prpc paths, see
[the public API](../api.md) and each listener's [\`/openapi.json\`](../../openapi). See also
[errors](refusals.md) and [limits](limits.md).`;

const isOwn = ({ file }: Definition): boolean => file.name.startsWith('dstack/');

/** One paragraph, in which a `<placeholder>` outside code is not taken for HTML. */
function comment(desc: Exclude<AnyDesc, { kind: 'file' }>): string {
  // The plugin library has its own copy of the descriptor types.
  return (getComments(desc as Parameters<typeof getComments>[0]).leading ?? '')
    .trim()
    .replaceAll(/\s*\n\s*/g, ' ')
    .replaceAll(/`[^`]*`|</g, (match) => (match === '<' ? '&lt;' : match));
}

function link(desc: Definition, text = desc.name): string {
  return isOwn(desc) ? `[${text}](#${desc.typeName.toLowerCase().replaceAll('.', '')})` : text;
}

function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return '';
  return [head, head.map(() => '---'), ...rows]
    .map((cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`)
    .join('\n');
}

function fieldName(field: DescField): string {
  const alias = getOption(field, prpc_name);
  return alias === '' ? `\`${field.name}\`` : `\`${field.name}\` (prpc: \`${alias}\`)`;
}

function fieldType(field: DescField): string {
  const type = field.scalar === undefined ? link(field.message ?? field.enum) : ScalarType[field.scalar].toLowerCase();
  if (field.fieldKind === 'map') return `map of ${ScalarType[field.mapKey].toLowerCase()} to ${type}`;
  if (field.fieldKind === 'list') return `repeated ${type}`;
  if (field.oneof !== undefined) return `${type} (oneof \`${field.oneof.name}\`)`;
  return field.proto.proto3Optional ? `optional ${type}` : type;
}

function members(desc: Definition): string {
  if (desc.kind === 'service') {
    const rows = desc.methods.map((method) => [
      `\`${method.name}\``,
      `${method.proto.clientStreaming ? 'stream ' : ''}${link(method.input)}`,
      `${method.proto.serverStreaming ? 'stream ' : ''}${link(method.output)}`,
      comment(method),
    ]);
    return table(['method', 'request', 'response', 'description'], rows);
  }
  if (desc.kind === 'message') {
    const rows = desc.fields.map((field) => [fieldName(field), fieldType(field), comment(field)]);
    return table(['field', 'type', 'description'], rows);
  }
  const rows = desc.values.map((value) => [`\`${value.name}\``, comment(value)]);
  return table(['value', 'description'], rows);
}

const section = (desc: Definition): string[] => [`### ${desc.typeName}`, comment(desc), members(desc)];

// The descriptors in gen/ have no comments.
const image = execFileSync(join(root, 'node_modules/.bin/buf'), ['build', '-o', '-'], {
  cwd: root,
  maxBuffer: 2 ** 26,
});
const definitions = [...createFileRegistry(fromBinary(FileDescriptorSetSchema, image)).files]
  .flatMap((file) => Array.from(nestedTypes(file)))
  .filter((desc) => desc.kind !== 'extension')
  .filter(isOwn);
const services = definitions.filter(({ kind }) => kind === 'service');
const blocks = [
  INTRODUCTION,
  services.map((service) => `- ${link(service, service.typeName)}`).join('\n'),
  '## Services',
  ...services.flatMap(section),
  '## Types',
  ...definitions.filter(({ kind }) => kind !== 'service').flatMap(section),
];
const page = `${blocks.filter(Boolean).join('\n\n')}\n`;

writeFileSync(join(root, PAGE), page);
