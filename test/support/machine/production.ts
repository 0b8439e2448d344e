import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { HOLDERS } from '../deploy/filled-template.ts';
import { escaped, SPARE_PIN } from '../deploy/policy-pins.ts';
import { dotted } from '../documented-fleet.ts';
import { simulatedVerdict } from '../simulated-verdict.ts';
import { IMAGE_URL, startFront } from './front.ts';
import { Gateway } from './gateway.ts';
import { LOCAL_KEY_PROVIDER } from './guest/launch.ts';
import { CHECKOUT, startLaptop } from './laptop.ts';
import { type Machine, SITE_TLS } from './machine.ts';
import { OS_IMAGES } from './os-images.ts';
import { openTerminal, type Terminal } from './terminal.ts';
import { GCP_PCR0, VENDOR_FOLDER, VENDOR_OPTIONS, VENDOR_SETTINGS, vendorFiles } from './vendors.ts';
import { Vmm, VMM_TOKEN } from './vmm.ts';
import { pinImage } from './pin-image.ts';

export const KMS_URL = 'https://kms.example.com:12001';
export const GATEWAY_APP_ID = '9a'.repeat(20);

const SIMULATED_CORE = {
  attestation: VENDOR_SETTINGS,
  image: { gcp_pcr0: [GCP_PCR0], download_url: IMAGE_URL },
};

/** What every reader of the guides puts in place of their words. */
const OWN = {
  // The site's policy service reads a file of the laptop, and is behind the usual port.
  'postgresql://alice@policy.example.com/policy?sslmode=verify-full&sslrootcert=pins.pem&passfile=secrets/pgpass':
    '~/policy.json',
  'policy.example.com:8443': 'policy.example.com',
  '~/.local/lib/node_modules/dstack-node': CHECKOUT,
  '<MRENCLAVE of the key provider>': LOCAL_KEY_PROVIDER,
  ...HOLDERS,
  '[settings.core]\n': `[settings.core]\n${dotted(SIMULATED_CORE)}`,
  ...simulatedVerdict(VENDOR_OPTIONS),
};

/** The site's CA vouches for its policy service. */
export const sitePins = (): Record<string, string> => ({
  '<content of pins.pem>': escaped(readFileSync(SITE_TLS.ca, 'utf8')) + SPARE_PIN,
});

export type { Terminal };

/** A reader's laptop, a dstack host with its gateway, and a policy service that reads ~/policy.json of the laptop. */
export class Production {
  readonly vmm = new Vmm();
  readonly #vmms = [this.vmm];
  readonly #gateway = new Gateway();
  readonly #home = mkdtempSync(join(tmpdir(), 'home-'));
  #laptop: Machine | undefined;
  #stopFront: (() => void) | undefined;

  get laptop(): Machine {
    if (this.#laptop === undefined) throw new Error('not started');
    return this.#laptop;
  }

  async start(): Promise<void> {
    const policy = {
      gatewayAppId: GATEWAY_APP_ID,
      osImages: [],
      kms: { mrAggregated: [], allowAnyDevice: true },
      apps: {},
    };
    this.write('policy.json', JSON.stringify(policy));
    for (const [name, { hash, files }] of Object.entries(OS_IMAGES))
      for (const [file, content] of Object.entries({ ...files, 'digest.txt': `${hash}\n` }))
        this.write(join(name, file), content);
    this.#laptop = await startLaptop('laptop', this.#home, { files: vendorFiles() });
    await this.laptop.run('chown -R user: /home/user', 'root');
    await this.vmm.start();
    this.#stopFront = await startFront({
      guestOf: (id) => this.#gateway.route(id, this.vmm.guests()),
      policyFile: join(this.#home, 'policy.json'),
    });
  }

  async addHost(): Promise<Vmm> {
    const vmm = new Vmm(this.#vmms.length + 1);
    this.#vmms.push(vmm);
    await vmm.start();
    return vmm;
  }

  /** Deploys the gateway from ~/gateway, as an application with a secret that pins the KMS of ~/kms-ca.pem. */
  async deployGateway(): Promise<void> {
    const { hash } = OS_IMAGES['dstack-0.6.9'];
    const services = { gateway: { image: 'busybox', command: ['true'], environment: { TOKEN: '${TOKEN:?}' } } };
    const machine = {
      name: 'gateway',
      image: 'dstack-0.6.9',
      vcpu: 2,
      memory: 2048,
      kms_urls: [KMS_URL],
      app_id: GATEWAY_APP_ID,
    };
    await this.laptop.run(`mkdir gateway && cd gateway
      echo '${JSON.stringify({ services })}' >docker-compose.yaml
      ${pinImage('busybox')}
      echo TOKEN=secret >.env
      dstack init --app-id ${GATEWAY_APP_ID} --root-ca ~/kms-ca.pem --os-image ${hash}
      dstack policy allow app-compose.json --policy ~/policy.json
      dstack env seal --kms-url ${KMS_URL}
      jq -Rs --arg sealed "$(basenc --base16 -w0 .sealed-env)" '{compose_file: ., sealed_env: $sealed} + ${JSON.stringify(machine)}' app-compose.json |
        curl -fsS -H 'Authorization: Bearer ${VMM_TOKEN}' --data-binary @- '${this.vmm.url}/prpc/CreateVm?json' >vm-id.json`);
    await this.vmm.settle();
    await this.#gateway.startOn(this.vmm.guest('gateway'));
  }

  async restartGateway(): Promise<void> {
    await this.vmm.restart('gateway');
    await this.#gateway.startOn(this.vmm.guest('gateway'));
  }

  async stop(): Promise<void> {
    this.#gateway.stop();
    this.#stopFront?.();
    for (const vmm of this.#vmms) await vmm.stop();
    await this.#laptop?.stop();
  }

  /** Reads a file of the laptop's home. */
  read(path: string): string {
    return readFileSync(join(this.#home, path), 'utf8');
  }

  write(path: string, content: string | Uint8Array): void {
    mkdirSync(dirname(join(this.#home, path)), { recursive: true });
    writeFileSync(join(this.#home, path), content);
  }

  /** @param own more words of the pages, with what this reader puts in their place */
  terminal(folder: string, own: Readonly<Record<string, string>> = {}): Promise<Terminal> {
    return openTerminal(this.laptop, folder, {
      own: { ...OWN, ...sitePins(), ...own },
      variables: `DSTACK_VMM_URL=${this.vmm.url} DSTACK_VMM_TOKEN=${VMM_TOKEN} NODE_EXTRA_CA_CERTS=${VENDOR_FOLDER}/site-ca.pem`,
      settle: async () => {
        for (const vmm of this.#vmms) await vmm.settle();
      },
      afterExample: async (command) => {
        if (command.startsWith('skopeo copy'))
          await this.#trustSimulatedHardware(command.replace(/.* docker:\/\//, ''));
      },
    });
  }

  /** Adds one layer to the published image of the KMS, so that its measured Compose file can stay as it is shipped. */
  async #trustSimulatedHardware(image: string): Promise<void> {
    await this.laptop.run(`cd $(mktemp -d)
      cp -r ${VENDOR_FOLDER} vendors
      echo '${JSON.stringify({ core: SIMULATED_CORE })}' >kms.json
      printf '%s\\n' 'FROM ${image}' 'COPY vendors ${VENDOR_FOLDER}' 'COPY kms.json /etc/kms/' \\
        'ENV NODE_EXTRA_CA_CERTS=${VENDOR_FOLDER}/site-ca.pem' >Dockerfile
      docker pull --quiet ${image}
      docker build --quiet --tag ${image} .
      docker push --quiet ${image}`);
  }
}
