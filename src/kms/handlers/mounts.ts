import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.ts';
import { KMS, ReadOnly } from '../../../gen/dstack/kms/v1/kms_pb.ts';
import type { PrpcMount } from '../../http/handler-options.ts';
import { upstreamStatus } from './statuses.ts';

/** The methods that upstream's KMS has too. GetKey and our other methods have status 400 (spec/api.md section 2.1). */
const statusByCause = {
  GetAppKey: upstreamStatus,
  GetKmsKey: upstreamStatus,
  SignCert: upstreamStatus,
  GetAppEnvEncryptPubKey: upstreamStatus,
  GetSealedEnvPubKey: upstreamStatus,
  GetMeta: upstreamStatus,
  GetTempCaCert: upstreamStatus,
};

export const KMS_MOUNTS: readonly PrpcMount[] = [{ mount: '/prpc', trimPrefix: 'KMS.', service: KMS, statusByCause }];

export const READ_ONLY_MOUNTS: readonly PrpcMount[] = [
  { mount: '/prpc', trimPrefix: 'ReadOnly.', service: ReadOnly, statuses: { NOT_FOUND: 404 }, statusByCause },
];

/** The listener of administrators. */
export const ADMIN_MOUNTS: readonly PrpcMount[] = [
  { mount: '/prpc', trimPrefix: 'Admin.', service: Admin, statusByCause },
];
