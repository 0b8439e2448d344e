// The protos of the last release, and those of today.
import { globSync, readFileSync } from 'node:fs';
import { createFileRegistry, type DescFile, fromBinary } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';

const root = new URL('../../', import.meta.url);

export const RELEASED_PROTOS = createFileRegistry(
  fromBinary(FileDescriptorSetSchema, readFileSync(new URL('proto/baseline.binpb', root))),
);

export async function todaysProtos(): Promise<DescFile[]> {
  const modules = globSync('gen/dstack/**/*_pb.ts', { cwd: root }).map((path) => import(new URL(path, root).href));
  return (await Promise.all(modules)).flatMap((module: Record<string, DescFile>) =>
    Object.entries(module).flatMap(([name, file]) => (name.startsWith('file_') ? [file] : [])),
  );
}
