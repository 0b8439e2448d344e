// This is the only place that decides by the sentences of a service. Upstream's services send no code for these facts.
import { messageChain } from '../lib/errors/base.ts';

/** Upstream's services send no code for a method that they lack. */
export function saysNoSuchMethod(error: unknown, method: string): boolean {
  return messageChain(error).includes(`Service not found: ${method}`);
}

/** The protocol of upstream's policy services and contracts has only this reason, which ours keep to. */
export function saysInvalidTicket(reason: string): boolean {
  return /^invalid launch ticket$/i.test(reason);
}

/** The same for a device that the policy does not list. The reason may have passed through a KMS. */
export function saysDeviceNotListed(reason: string): boolean {
  return /(^|: )device not|boot on this device/i.test(reason);
}
