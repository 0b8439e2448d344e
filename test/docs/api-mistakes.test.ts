import { expect, it } from 'vitest';
import { curl } from '../support/curl.ts';
import { startAgent } from '../support/running-agent.ts';

/** Each row has the path and options for curl, the expected HTTP status, and text that the response must contain. */
const MISTAKES = [
  ['/GetKey -d \'{"path":"my-api-key"}\'', 200, '"key":'],
  ['/getKey -d \'{"path":"my-api-key"}\'', 200, '"key":'],
  ['/getkey -d \'{"path":"my-api-key"}\'', 400, 'Service not found: getkey'],
  [
    '/GetKey -d \'{"pat":"my-api-key"}\'',
    400,
    'unknown field `pat`: GetKey takes path, purpose, algorithm, root_epoch, app_epoch, with_epochs',
  ],
  [
    '/GetKey?pat=my-api-key',
    400,
    'unknown field `pat`: GetKey takes path, purpose, algorithm, root_epoch, app_epoch, with_epochs',
  ],
  [
    '/Attest -d \'{"reportData":"1234"}\'',
    400,
    'unknown field `reportData`: Attest takes report_data, challenge, site_statement, proof',
  ],
  [
    '/GetTlsKey -d \'{"subject":"a","altNames":["a.example"]}\'',
    400,
    'unknown field `altNames`: GetTlsKey takes subject, alt_names, usage_ra_tls, usage_server_auth, usage_client_auth, not_before, not_after, with_app_info',
  ],
  ["/GetKey?path=my-api-key -d '{}'", 400, 'parameter `path` is not read: a POST takes path in the body'],
  [
    '/GetQuote -X GET -d \'{"report_data":"1234"}\'',
    400,
    'the body is not read: a GET takes report_data, challenge, encoding in the URL',
  ],
  ['/GetQuote?reportdata=1234', 400, 'unknown parameter `reportdata`: this URL takes report_data, challenge, encoding'],
  ['/GetKey -d path=my-api-key', 400, 'expected value at line 1 column 1'],
  ["/GetKey -d \"{'path':'my-api-key'}\"", 400, 'key must be a string at line 1 column 2'],
  ['/GetKey -d \'{"path":"my-api-key",}\'', 400, 'trailing comma at line 1 column 22'],
  ['/GetKey -d \'{"path":"my-api-key"\'', 400, 'EOF while parsing an object at line 1 column 20'],
  ['/GetKey -d \'{"path":7}\'', 400, 'invalid type: integer `7`, expected a string at line 1 column 9 (field `path`)'],
  [
    '/GetTlsKey -d \'{"alt_names":"app.example"}\'',
    400,
    'invalid type: string "app.example", expected a sequence at line 1 column 26 (field `alt_names`)',
  ],
  [
    '/GetKey -d \'{"path":"a","name":"b"}\'',
    400,
    'unknown field `name`: GetKey takes path, purpose, algorithm, root_epoch, app_epoch, with_epochs',
  ],
  ['/GetQuote?report_data=hello', 400, 'report_data: Odd number of digits'],
  [
    '/Attest -d \'{"report_data":"EjSt"}\'',
    400,
    "Invalid character 'j' at position 1 at line 1 column 22 (field `report_data`)",
  ],
  ['/GetAttestation', 400, 'A Nitro attestation document is not available on Intel TDX; use GetQuote or Attest'],
  [
    '/v1/GetKey -d \'{"path":"my-api-key","algorithm":"ed25519"}\'',
    400,
    'unknown field `path`: GetKey takes domain, algorithm, root_epoch, app_epoch',
  ],
  ['/v1/GetKey -d \'{"domain":"my-api-key"}\'', 400, 'algorithm is required, use `secp256k1` or `ed25519`'],
  ['/v1/GetQuote -d \'{"report_data":"1234"}\'', 404, 'Service not found: GetQuote'],
  ['/GetKey?path=a&root_epoch=x', 400, 'invalid digit found in string (field `root_epoch`)'],
] as const;

it('common mistakes are forgiven or explained', async () => {
  const { directory } = await startAgent();
  for (const [sent, expected, text] of MISTAKES) {
    const { status, body } = await curl(directory.dstackSock, sent);
    const { error = body } = JSON.parse(body) as { readonly error?: string };
    expect.soft([status, error], sent).toEqual([expected, expected === 200 ? expect.stringContaining(text) : text]);
  }
});
