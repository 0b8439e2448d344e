import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.js';
import { KMS, ReadOnly } from '../../../gen/dstack/kms/v1/kms_pb.js';
import type { PrpcMount } from '../../http/handler-options.js';

export const KMS_MOUNTS: readonly PrpcMount[] = [{ mount: '/prpc', trimPrefix: 'KMS.', service: KMS }];

export const READ_ONLY_MOUNTS: readonly PrpcMount[] = [
  { mount: '/prpc', trimPrefix: 'ReadOnly.', service: ReadOnly, statuses: { NOT_FOUND: 404 } },
];

/** The listener of administrators. */
export const ADMIN_MOUNTS: readonly PrpcMount[] = [{ mount: '/prpc', trimPrefix: 'Admin.', service: Admin }];
