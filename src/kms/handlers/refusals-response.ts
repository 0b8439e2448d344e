import type { MessageInitShape } from '@bufbuild/protobuf';
import type { ListRefusalsResponseSchema } from '../../../gen/dstack/kms/v1/admin_pb.js';
import type { ListedRefusal } from '../refusals/refusal-list.js';

export function refusalsResponse(
  refusals: readonly ListedRefusal[],
): MessageInitShape<typeof ListRefusalsResponseSchema> {
  return { refusals: refusals.map(refusalMessage) };
}

function refusalMessage({ as, info, reasons, changes, count, firstAt, lastAt }: ListedRefusal) {
  return {
    role: as,
    platform: info.teeVariant,
    appId: Buffer.from(info.appId, 'hex'),
    composeHash: Buffer.from(info.composeHash, 'hex'),
    osImageHash: Buffer.from(info.osImageHash, 'hex'),
    deviceId: Buffer.from(info.deviceId, 'hex'),
    mrAggregated: Buffer.from(info.mrAggregated, 'hex'),
    reasons: [...reasons],
    toRegister: [...changes],
    count,
    firstAt: BigInt(Math.floor(firstAt)),
    lastAt: BigInt(Math.floor(lastAt)),
  };
}
