import { Worker as WorkerV1 } from '../../../gen/dstack/guest/v1/worker_pb.ts';
import { Worker } from '../../../gen/dstack/guestagent/v1/worker_pb.ts';
import { type Scope, SCOPES } from '../../http/caller/scope.ts';
import type { PrpcMount } from '../../http/handler-options.ts';
import { prpcMethodName } from '../../http/prpc/method-name.ts';
import type { Served } from '../../http/served.ts';
import { ruleByName } from './rule-by-name.ts';

const OF_METHOD = ruleByName('scope', Worker, WorkerV1);

/** By plain URL. What only this agent has needs the scope of what is nearest to it. */
const OF_URL: ReadonlyMap<string, readonly Scope[]> = new Map([
  ['plain/page', ['guest:dashboard']],
  ['plain/agent-status', ['guest:dashboard', 'guest:info']],
  ['plain/metrics', ['guest:metrics']],
  ['plain/logs', ['guest:logs']],
  ['plain/attestation', ['guest:attest-app-key']],
  ['plain/health', ['guest:version']],
  ['plain/openapi', ['guest:version']],
]);

/** gRPC health and reflection tell no more than `Version`. */
const GRPC = '/grpc.';

/**
 * The scopes that paths of the external listener need; null for a path that it does not have. A method has its scope
 * wherever it is mounted, and its name is read as the listener reads it: no spelling gets around the scope.
 */
export function scopesNeeded(
  { bindings, plain }: Served,
  mounts: readonly PrpcMount[],
): (path: string) => readonly Scope[] | null {
  const prefixes = new Map<string, string | null>([
    ...bindings.map(({ method }) => [`/${method.parent.typeName}`, null] as const),
    ...mounts.map(({ mount, trimPrefix }) => [mount, trimPrefix] as const),
  ]);
  const urls = new Map(plain.map(({ path, procedure }) => [path, OF_URL.get(procedure) ?? null]));
  const folders = plain.filter(({ withName }) => withName === true).map(({ path }) => path);
  return (path) => {
    const end = path.lastIndexOf('/') + 1;
    const folder = path.slice(0, end);
    const prefix = prefixes.get(folder.slice(0, -1));
    if (prefix !== undefined) {
      const stated = OF_METHOD.get(prpcMethodName(path.slice(end), prefix) ?? '');
      const scope = SCOPES.find((known) => known === stated);
      return scope === undefined ? null : [scope];
    }
    if (path.startsWith(GRPC)) return ['guest:version'];
    return urls.get(folders.includes(folder) ? folder : path) ?? null;
  };
}
