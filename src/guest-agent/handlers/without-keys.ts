import type { DescService } from '@bufbuild/protobuf';
import type { ServiceError } from '../../lib/errors/service-error.ts';
import type { BuildVersion } from '../../lib/files/build-version.ts';
import { anonymous, type Rpcs, rpcs, type Served } from '../../http/rpcs.ts';

/** A service of the agent while it has no keys: `Version` answers, and every other method says why it cannot. */
export function withoutKeys(service: DescService, build: BuildVersion, refusal: () => ServiceError): Served {
  const rows = service.methods.map(({ localName }) => {
    const respond = (): Record<string, unknown> => {
      if (localName === 'version') return { ...build };
      throw refusal();
    };
    return [localName, anonymous(respond, { prpcAliases: [localName] })];
  });
  return rpcs(service, Object.fromEntries(rows) as Rpcs<DescService>, []);
}
