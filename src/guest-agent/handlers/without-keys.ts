import type { DescService } from '@bufbuild/protobuf';
import type { ServiceError } from '../../lib/errors/service-error.ts';
import type { BuildVersion } from '../../lib/files/build-version.ts';
import { serve, type Served } from '../../http/served.ts';

/** A service of the agent while it has no keys: `Version` answers, and every other method says why it cannot. */
export function withoutKeys(service: DescService, build: BuildVersion, refusal: () => ServiceError): Served {
  const refuse = (): never => {
    throw refusal();
  };
  const methods = service.methods.map(({ localName }) => [
    localName,
    localName === 'version' ? () => ({ ...build }) : refuse,
  ]);
  return serve(service, Object.fromEntries(methods));
}
