import type { Row } from './row.ts';

/** Why a service fails on its own machine. */
export const LOCAL = [
  {
    codes: ['DEVICE_ABSENT', 'NOT_THIS_PLATFORM'],
    text: 'The TEE device is missing, or does not fit the request or the configured platform. Check that it exists and is mounted into the container. Then check `core.evidence` or `default.core.platform`',
  },
  {
    codes: ['DEVICE_BUSY', 'DEVICE_TIMEOUT'],
    text: "The device has too many requests, which the `dstack_quote_*` metrics show, or the host gives no quote. Retry. If `error` names the host's quote generation service, or the queue is short, check the host as for `DEVICE_FAILED`",
  },
  {
    codes: ['DEVICE_FAILED'],
    text: "The device gave an error. On TDX, check that the host's quoting service runs and reaches its PCCS, and that the host is registered with Intel",
  },
  {
    codes: ['KMS_UNREACHABLE', 'KMS_ANSWER_INVALID'],
    text: 'The KMS did not respond, or its response is malformed. Check the network, and what serves that address',
  },
  {
    codes: ['KMS_NOT_TRUSTED'],
    text: 'The server has another root than the pinned one, or its evidence was refused. If the pin is right, suspect interception',
  },
  {
    codes: ['KMS_REFUSED'],
    text: "The KMS refused this machine. The reason is in the KMS's log",
  },
  {
    codes: ['AUDIT_LOG_UNWRITABLE', 'STORE_FAILED'],
    text: 'The disk is full, missing or read-only, or another KMS uses the audit folder. `error` says which',
  },
  {
    codes: ['STORE_LOCKED'],
    text: 'Another process holds the key directory. Stop it, or give each KMS its own directory',
  },
  {
    codes: ['ROOT_UNEXPECTED', 'STORE_INCOMPLETE', 'STORE_MALFORMED'],
    text: 'The key directory has another root than `core.expected_root`, or missing or damaged files. Mount the right volume, or restore a backup',
  },
  {
    codes: ['STORE_NOT_EMPTY'],
    text: 'Keys already exist, and are never overwritten. For other keys, use an empty key directory',
  },
] as const satisfies readonly Row[];
