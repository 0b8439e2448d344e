import type { MessageInitShape } from '@bufbuild/protobuf';
import type { InfoResponseSchema } from '../../../gen/dstack/guest/v1/guest_pb.ts';
import type { AppInfoSchema } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import type { InstanceInfo } from '../info.ts';

type SharedInfo = Omit<MessageInitShape<typeof InfoResponseSchema>, '$typeName' | 'composeHash' | 'appCompose'>;

function sharedInfo({ app, appName, vmConfig, keyProviderInfo, cloudVendor, cloudProduct }: InstanceInfo): SharedInfo {
  const { appId, instanceId, deviceId, mrAggregated, osImageHash } = app;
  const measured = { appId, instanceId, deviceId, mrAggregated, osImageHash };
  return { ...measured, appName, vmConfig, keyProviderInfo, cloudVendor, cloudProduct };
}

/** Info of every listener in the older generation; they differ in what is shown. */
export function infoMessage(info: InstanceInfo): MessageInitShape<typeof AppInfoSchema> {
  return { ...sharedInfo(info), composeHash: info.app.composeHash, appCert: info.appCert, tcbInfo: info.tcbInfo };
}

/** Info in the newer generation: identity, and no evidence. */
export function infoMessageV1(info: InstanceInfo): MessageInitShape<typeof InfoResponseSchema> {
  return { ...sharedInfo(info), composeHash: info.composeHash, appCompose: info.appCompose };
}
