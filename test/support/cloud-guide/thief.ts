// Has a copy of a KMS's key directory, and an attested TLS key of the workload, as whoever has the root can derive one.
import type { Operator } from './operator.ts';

export class Thief {
  readonly #operator: Operator;
  readonly #loot: string;

  private constructor(operator: Operator, loot: string) {
    this.#operator = operator;
    this.#loot = loot;
  }

  static async steal(operator: Operator, kms: string, version: string): Promise<Thief> {
    const { cloud } = operator;
    const loot = `loot-${version}`;
    await cloud.stealKeys(kms, loot);
    const request = '{"subject":"web","usage_ra_tls":true,"usage_client_auth":true}';
    const answer = await cloud.google
      .instance('web')
      .guest.run(`curl -sS --unix-socket /var/run/dstack.sock http://localhost/GetTlsKey -d '${request}'`);
    const { key, certificate_chain: chain } = JSON.parse(answer) as { key: string; certificate_chain: string[] };
    cloud.write(`${loot}/web.key`, key);
    cloud.write(`${loot}/web.crt`, chain.join(''));
    await operator.run(
      `jq '{api_version: 1, vm_config}' apps/web/${version}/shared/.sys-config.json >~/${loot}/request.json`,
    );
    return new Thief(operator, loot);
  }

  /** What a KMS answers the stolen key of the workload. */
  askAsWorkload(kms: string): Promise<Record<string, unknown>> {
    return this.#ask(kms, 'GetAppKey', 'web');
  }

  /** What a KMS answers the stolen TLS key of the old KMS, while its window is open. */
  async askAsKms(kms: string): Promise<Record<string, unknown>> {
    await this.#operator.run(`DSTACK_KMS_ADMIN_TOKEN=$(cat $(ls secrets/admin-*.token | tail -1)) \\
      dstack kms handover --minutes 1 --admin https://${kms}.example.com:8001 --root-ca kms-ca.pem`);
    return this.#ask(kms, 'GetKmsKey', 'rpc');
  }

  async #ask(kms: string, method: string, name: string): Promise<Record<string, unknown>> {
    const url = `https://${kms}.example.com:12001/prpc/${method}?json`;
    const at = `$HOME/${this.#loot}`;
    const options = `--cert ${at}/${name}.crt --key ${at}/${name}.key --data @${at}/request.json --max-time 20`;
    // A machine without keys speaks no TLS.
    const answer = await this.#operator.run(`curl -sk ${options} '${url}' || echo '{"silent":true}'`);
    return JSON.parse(answer) as Record<string, unknown>;
  }
}
