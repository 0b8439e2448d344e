export const REFLECTION_PROCEDURES: readonly string[] = [
  'grpc.reflection.v1.ServerReflection/ServerReflectionInfo',
  'grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo',
];

/**
 * gRPC health and reflection, offered beside the methods of every listener. Written out, since their descriptors are
 * loaded only with the Connect library.
 */
export const OWN_PROCEDURES: readonly string[] = [
  'grpc.health.v1.Health/Check',
  'grpc.health.v1.Health/List',
  'grpc.health.v1.Health/Watch',
  ...REFLECTION_PROCEDURES,
];
