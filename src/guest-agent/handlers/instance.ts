import type { MessageInitShape } from '@bufbuild/protobuf';
import type { InfoResponseSchema } from '../../../gen/dstack/guest/v1/guest_pb.js';
import type { AppInfoSchema } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.js';
import type { InstanceInfo } from '../info.js';

/** Info of every listener in the older generation; they differ in what is shown. */
export function infoMessage({ app, ...rest }: InstanceInfo): MessageInitShape<typeof AppInfoSchema> {
  return {
    appId: app.appId,
    instanceId: app.instanceId,
    appCert: rest.appCert,
    tcbInfo: rest.tcbInfo,
    appName: rest.appName,
    deviceId: app.deviceId,
    mrAggregated: app.mrAggregated,
    osImageHash: app.osImageHash,
    keyProviderInfo: rest.keyProviderInfo,
    composeHash: app.composeHash,
    vmConfig: rest.vmConfig,
    cloudVendor: rest.cloudVendor,
    cloudProduct: rest.cloudProduct,
  };
}

/** Info in the newer generation: identity, and no evidence. */
export function infoMessageV1({ app, ...rest }: InstanceInfo): MessageInitShape<typeof InfoResponseSchema> {
  return {
    appId: app.appId,
    appName: rest.appName,
    composeHash: rest.composeHash,
    appCompose: rest.appCompose,
    instanceId: app.instanceId,
    deviceId: app.deviceId,
    osImageHash: app.osImageHash,
    mrAggregated: app.mrAggregated,
    vmConfig: rest.vmConfig,
    keyProviderInfo: rest.keyProviderInfo,
    cloudVendor: rest.cloudVendor,
    cloudProduct: rest.cloudProduct,
  };
}
