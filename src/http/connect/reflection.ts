import { create, type DescService, fromBinary, type MessageInitShape, toBinary } from '@bufbuild/protobuf';
import { Code, type ServiceImpl } from '@connectrpc/connect';
import {
  ServerReflection,
  type ServerReflectionRequest,
  ServerReflectionRequestSchema,
  ServerReflectionResponseSchema,
} from '../../../gen/grpc/reflection/v1/reflection_pb.ts';
import * as v1alpha from '../../../gen/grpc/reflection/v1alpha/reflection_pb.ts';
import { file_dstack_errors_v1_errors } from '../../../gen/dstack/errors/v1/errors_pb.ts';
import { SchemaIndex } from './schema-index.ts';

type Answer = MessageInitShape<typeof ServerReflectionResponseSchema>;
type Outcome = NonNullable<Answer['messageResponse']>;

/**
 * gRPC server reflection (https://github.com/grpc/grpc/blob/master/doc/server-reflection.md): v1, and the v1alpha that
 * older tools use; only the package name differs. It reveals the schema, which is public, and nothing else.
 */
export function reflectionServices(services: readonly DescService[]): {
  readonly v1: ServiceImpl<typeof ServerReflection>;
  readonly v1alpha: ServiceImpl<typeof v1alpha.ServerReflection>;
} {
  const index = new SchemaIndex(
    [...services, ServerReflection, v1alpha.ServerReflection],
    // No method has it as an answer, but every error carries one.
    [file_dstack_errors_v1_errors],
  );
  return {
    v1: { serverReflectionInfo: (requests) => answerAll(requests, index) },
    v1alpha: {
      async *serverReflectionInfo(requests) {
        for await (const answer of answerAll(toV1(requests), index)) {
          const bytes = toBinary(ServerReflectionResponseSchema, create(ServerReflectionResponseSchema, answer));
          yield fromBinary(v1alpha.ServerReflectionResponseSchema, bytes);
        }
      },
    },
  };
}

async function* toV1(requests: AsyncIterable<v1alpha.ServerReflectionRequest>): AsyncIterable<ServerReflectionRequest> {
  for await (const request of requests)
    yield fromBinary(ServerReflectionRequestSchema, toBinary(v1alpha.ServerReflectionRequestSchema, request));
}

async function* answerAll(requests: AsyncIterable<ServerReflectionRequest>, index: SchemaIndex): AsyncIterable<Answer> {
  for await (const request of requests) {
    yield { validHost: request.host, originalRequest: request, messageResponse: outcome(request, index) };
  }
}

function outcome({ messageRequest: asked }: ServerReflectionRequest, index: SchemaIndex): Outcome {
  switch (asked.case) {
    case 'listServices':
      return { case: 'listServicesResponse', value: { service: index.services.map((name) => ({ name })) } };
    case 'fileByFilename':
      return files(index.file(asked.value));
    case 'fileContainingSymbol':
      return files(index.fileOfSymbol(asked.value));
    case 'fileContainingExtension':
      return files(index.fileOfExtension(asked.value.containingType, asked.value.extensionNumber));
    case 'allExtensionNumbersOfType': {
      const numbers = index.extensionNumbers(asked.value);
      if (numbers === null) return failure(Code.NotFound, 'unknown type');
      return {
        case: 'allExtensionNumbersResponse',
        value: { baseTypeName: asked.value, extensionNumber: [...numbers] },
      };
    }
    case undefined:
      return failure(Code.InvalidArgument, 'nothing asked for');
  }
}

function files(found: readonly Uint8Array[] | null): Outcome {
  if (found === null) return failure(Code.NotFound, 'not in the schema');
  return { case: 'fileDescriptorResponse', value: { fileDescriptorProto: [...found] } };
}

function failure(errorCode: Code, errorMessage: string): Outcome {
  return { case: 'errorResponse', value: { errorCode, errorMessage } };
}
