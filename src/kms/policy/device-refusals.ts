// A cloud moves a machine to another host by itself. The policy's reason then does not say which device that is.
import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import { saysDeviceNotListed } from '../../client/upstream-sentences.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';
import { type AppAuthorizer, forwardingTo } from '../authorization/app-authorizer.ts';

export class DeviceNotListed extends PolicyError {}

/** The same policy. Its reason stays the innermost cause, by which `advise` knows the refusal. */
export function namingDevices(authorizer: AppAuthorizer): AppAuthorizer {
  return {
    ...forwardingTo(authorizer),
    authorizeApp: (info, ...rest) => authorizer.authorizeApp(info, ...rest).catch(naming(info)),
    authorizeKms: (info, ...rest) => authorizer.authorizeKms(info, ...rest).catch(naming(info)),
  };
}

function naming({ deviceId }: BootInfo): (cause: unknown) => never {
  return (cause) => {
    if (!(cause instanceof PolicyError && cause.code === 'NOT_REGISTERED' && saysDeviceNotListed(cause.message)))
      throw cause;
    const text = diagnosed(`${cause.message}: verify and allow the device ${deviceId}`, 'DEVICE_NOT_LISTED', {
      device_id: deviceId,
    });
    throw new DeviceNotListed(cause.code, text, { cause });
  };
}
