import {
  clone,
  createFileRegistry,
  type DescFile,
  type DescMessage,
  type DescMethod,
  type DescService,
} from '@bufbuild/protobuf';
import { FileDescriptorProtoSchema } from '@bufbuild/protobuf/wkt';
import type { AccessTable } from '../access.ts';
import { procedureName } from '../method.ts';

/** The services of a listener with those methods that anybody may call there. */
export function servedServices(
  bindings: readonly { readonly method: DescMethod }[],
  access: AccessTable,
): DescService[] {
  const methods = bindings.map(({ method }) => method);
  const served = new Set(methods.filter((method) => access.get(procedureName(method))?.kind !== 'closed'));
  return [...new Set([...served].map(({ parent }) => parent))].map((service) => servedService(service, served));
}

/**
 * `service` for reflection on a listener that serves only some of its methods: without the others, and without messages
 * that only these have. Other services of its file are not shown.
 */
function servedService(service: DescService, served: ReadonlySet<DescMethod>): DescService {
  const methods = service.methods.filter((method) => served.has(method));
  if (methods.length === service.methods.length) return service;
  const { file } = service;
  const used = new Set<string>();
  for (const { input, output } of methods) [input, output].forEach((message) => addUsed(message, file, used));
  const proto = clone(FileDescriptorProtoSchema, file.proto);
  const isUsed = ({ name }: { readonly name: string }): boolean => used.has(name);
  proto.messageType = proto.messageType.filter(isUsed);
  proto.enumType = proto.enumType.filter(isUsed);
  proto.service = proto.service.filter(({ name }) => name === service.name);
  for (const shown of proto.service)
    shown.method = shown.method.filter(({ name }) => methods.some((m) => m.name === name));
  const imports = new Map(file.dependencies.map((dependency) => [dependency.proto.name, dependency]));
  const trimmed = createFileRegistry(proto, (name) => imports.get(name)).getService(service.typeName);
  if (trimmed === undefined) throw new TypeError(`${service.typeName} is lost`);
  return trimmed;
}

/** Adds the top-level names of `file` that `message` needs. */
function addUsed(message: DescMessage, file: DescFile, used: Set<string>): void {
  if (message.file !== file || used.has(topLevelName(message))) return;
  used.add(topLevelName(message));
  const all = [message, ...message.nestedMessages];
  for (const { fields } of all) {
    for (const field of fields) {
      if (field.message !== undefined) addUsed(field.message, file, used);
      if (field.enum !== undefined && field.enum.file === file) used.add(topLevelName(field.enum));
    }
  }
}

function topLevelName({ typeName, file }: Pick<DescMessage, 'typeName' | 'file'>): string {
  const inPackage = file.proto.package === '' ? typeName : typeName.slice(file.proto.package.length + 1);
  return inPackage.split('.')[0] ?? inPackage;
}
