// In a simulation, this agent stands in for the one of a stock OS image. It must then lack whatever that agent lacks.
import { clearField, create, type DescField, type DescMessage } from '@bufbuild/protobuf';
import { DstackGuest } from '../../../gen/dstack/guest/v1/guest_pb.ts';
import { Worker as WorkerV1 } from '../../../gen/dstack/guest/v1/worker_pb.ts';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { Tappd } from '../../../gen/dstack/guestagent/v1/tappd_pb.ts';
import { Worker } from '../../../gen/dstack/guestagent/v1/worker_pb.ts';
import { V0Support } from '../../../gen/dstack/options/v1/options_pb.ts';
import type { HandlerOptions, PrpcMount } from '../../http/handler-options.ts';
import type { MethodBinding } from '../../http/method.ts';
import type { UpstreamRelease } from '../config/simulator-config.ts';

/** Our additions to upstream's messages have this number or a higher one. */
const FIRST_OWN_FIELD = 1000;
/** Upstream has these from 0.6.4, under other numbers (notes/guest-api-v1.md section 5.1). */
const EPOCH_FIELDS = new Set(['rootEpoch', 'appEpoch']);
/** The dashboard, metrics and logs (notes/guest-agent.md section 9), and the probe of every listener. */
const PUBLIC_URLS = new Set(['plain/page', 'plain/agent-status', 'plain/metrics', 'plain/logs', 'plain/health']);

/**
 * A listener as that release of upstream's agent has it: prpc only, without our methods, fields and URLs.
 * @param release null leaves it as it is
 */
export function asUpstream(release: UpstreamRelease | null, options: HandlerOptions): HandlerOptions {
  if (release === null) return options;
  const { listener, ...unnamed } = options;
  // Without its name, a listener gives no hints, which would lead to our methods.
  return {
    ...unnamed,
    connect: false,
    bindings: options.bindings.filter((one) => hasMethod(release, one)).map((one) => narrowed(release, one)),
    prpc: mountsOf(release, options.prpc),
    plain: options.plain.filter(({ procedure }) => listener === 'worker' && PUBLIC_URLS.has(procedure)),
  };
}

/** notes/guest-agent.md section 18. */
function hasMethod(release: UpstreamRelease, { method: { parent, name }, rules }: MethodBinding): boolean {
  if (release === '0.5' && name === 'Version' && (parent === GuestAgent || parent === Tappd)) return false;
  // The frozen API has every method that upstream ever served without a version.
  return (parent !== GuestAgent && parent !== Worker) || rules.v0 !== V0Support.UNSPECIFIED;
}

/** From 0.6, the paths without a version are the frozen API too (notes/guest-api-v1.md section 1). */
function mountsOf(release: UpstreamRelease, mounts: readonly PrpcMount[]): readonly PrpcMount[] {
  const isFrozen = ({ mount }: PrpcMount): boolean => mount.endsWith('/v0');
  if (release === '0.5')
    return mounts.filter((one) => !isFrozen(one) && one.service !== DstackGuest && one.service !== WorkerV1);
  return mounts.map((one) => ({
    ...one,
    removed: mounts.find((other) => isFrozen(other) && other.service === one.service)?.removed ?? {},
  }));
}

/** Upstream drops a field that it does not know without an error, and refuses no misspelt one. */
function narrowed(release: UpstreamRelease, { method, handler, rules }: MethodBinding): MethodBinding {
  const hasEpochs = release === '0.6.4' && method.parent === DstackGuest;
  const ownFields = ({ fields }: DescMessage): DescField[] =>
    fields.filter(({ number, localName }) => number >= FIRST_OWN_FIELD && !(hasEpochs && EPOCH_FIELDS.has(localName)));
  return {
    method,
    rules: { ...rules, mainFields: [], strict: false, nameFields: [], prpcAliases: [] },
    async handler(request, context) {
      for (const field of ownFields(method.input)) clearField(request, field);
      const response = create(method.output, await handler(request, context));
      for (const field of ownFields(method.output)) clearField(response, field);
      return response;
    },
  };
}
