// The plain URLs (spec/api.md section 1), by the name of their route. Their answers are written by hand in
// the handlers/ of each service.
const text = (description) => ({ type: 'string', description });
const hex = (description) => ({ type: 'string', pattern: '^([0-9a-f]{2})*$', description });
const base64 = (description) => ({ type: 'string', contentEncoding: 'base64', description });
const parameter = (name, description) => ({
  name,
  in: 'query',
  description,
  schema: { type: 'string', pattern: '^(0x)*([0-9a-fA-F]{2})*$' },
});

function answers(properties, optional = []) {
  const required = Object.keys(properties).filter((name) => !optional.includes(name));
  return { 200: json('The answer.', { type: 'object', properties, required }), ...FAILED };
}

const json = (description, schema) => ({ description, content: { 'application/json': { schema } } });
const FAILED = { default: json('Refused or failed.', { $ref: '#/components/schemas/Error' }) };
const plain = (description, type = 'text/plain') => ({
  200: { description, content: { [type]: { schema: { type: 'string' } } } },
  ...FAILED,
});

/** A URL that a setting has switched off is an unknown path, which gets a page. */
const notFound = (description, ...types) => ({
  404: {
    description,
    content: Object.fromEntries([...types, 'text/html'].map((type) => [type, { schema: { type: 'string' } }])),
  },
});

const siteStatement = {
  type: 'object',
  description: 'Only if the report data are the statement of a site.',
  properties: {
    keys: { type: 'array', items: hex('SHA-256 of the SPKI of a TLS key. The agent names none.') },
    index: { type: 'integer', minimum: 0, description: 'Place of the challenge among those of the statement.' },
    size: { type: 'integer', minimum: 1, description: 'Number of challenges in the statement.' },
    path: { type: 'array', items: hex('A hash of the inclusion proof of RFC 9162, from the leaf upwards.') },
  },
  required: ['keys', 'index', 'size', 'path'],
};
const gpuEvidence = (description) => ({
  type: 'array',
  description,
  items: {
    type: 'object',
    properties: {
      vendor: text('Such as `nvidia`.'),
      format: text('Format of the evidence.'),
      evidence: hex('Evidence.'),
    },
    required: ['vendor', 'format', 'evidence'],
  },
});

const READINESS = {
  type: 'object',
  properties: {
    ready: { type: 'boolean', description: 'Whether callers should be sent here.' },
    checks: {
      type: 'array',
      description: 'What was looked at.',
      items: {
        type: 'object',
        properties: {
          name: text('Name of the check.'),
          status: text('`ok`, `warning` or `failed`. Only `failed` makes the KMS not ready.'),
          reason: text('What is not well; absent for `ok`.'),
        },
        required: ['name', 'status'],
      },
    },
  },
  required: ['ready', 'checks'],
};

export const PLAIN_URLS = {
  'plain/GetQuote': {
    operationId: 'quote',
    summary: 'A TDX quote in base64, with its measurement registers. Intel TDX only.',
    parameters: [
      // No `default`, since a generated client may leave out a parameter that has one.
      {
        name: 'encoding',
        in: 'query',
        required: true,
        description: 'Without it, the agent of an OS image answers in hex. For hex, use POST.',
        schema: { type: 'string', enum: ['base64'] },
      },
      parameter('report_data', "At most 64 bytes, padded with zeros on the right. Never a caller's bytes."),
      parameter('challenge', "A verifier's challenge of at most 64 bytes, in place of report_data."),
    ],
    responses: answers({
      quote: base64('TDX quote.'),
      rtmr0: hex('Register 0, read from the quote.'),
      rtmr1: hex('Register 1.'),
      rtmr2: hex('Register 2.'),
      rtmr3: hex('Register 3.'),
      event_log: text('Event log, a JSON array as text.'),
      report_data: hex('The 64 bytes that were attested.'),
      vm_config: text('Virtual machine configuration, JSON as text.'),
    }),
  },
  'plain/GetAttestation': {
    operationId: 'nsmDocument',
    summary: 'The attestation document of the Nitro Secure Module in base64. AWS Nitro Enclaves only.',
    parameters: [
      parameter('user_data', "At most 512 bytes. Never a caller's bytes."),
      parameter('nonce', 'At most 512 bytes.'),
      parameter('public_key', 'At most 1024 bytes.'),
    ],
    responses: answers({ document: base64('COSE_Sign1 attestation document.') }),
  },
  'plain/attestation': {
    operationId: 'attestation',
    summary: 'Everything a verifier outside needs.',
    parameters: [
      parameter(
        'challenge',
        'At most 64 bytes. Asks for fresh evidence over SHA-512("dstack-challenge:" ‖ challenge). A challenge of 40 or more bytes that begins with `dstack/1+site/1:` gets the statement of a site instead, and `site` in the response.',
      ),
      {
        name: 'gpus',
        in: 'query',
        description: 'With a challenge of 32 bytes: evidence of the GPUs too, and report data that binds it.',
        schema: { enum: ['true', 'false'] },
      },
    ],
    responses: answers(
      {
        platform: text('Kind of machine, such as `dstack-tdx`.'),
        development: { type: 'boolean', description: 'True on the development platform, otherwise absent.' },
        quote: base64('TDX quote. Absent on platforms without TDX.'),
        document: base64('NSM document. Absent outside Nitro Enclaves.'),
        event_log: text('Event log, a JSON array as text.'),
        vm_config: text('Virtual machine configuration, JSON as text.'),
        challenge: hex('The challenge, empty without one.'),
        report_data: hex('The 64 bytes that were attested.'),
        hash_algorithm: text('Hash that made the report data.'),
        attestation: hex('Versioned attestation.'),
        app_id: hex('Application id.'),
        compose_hash: hex('SHA-256 of the compose file.'),
        instance_id: hex('Instance id.'),
        os_image_hash: hex('Hash of the OS image.'),
        fresh: { type: 'boolean', description: 'True with a challenge.' },
        age_seconds: { type: 'integer', minimum: 0, description: 'Age of the evidence.' },
        gpu_evidence: gpuEvidence('Fresh evidence of the GPUs. Only with `gpus=true`.'),
        boottime_gpu_evidence: gpuEvidence('GPU evidence collected at boot. Only with `gpus=true`.'),
        site: siteStatement,
      },
      ['development', 'quote', 'document', 'gpu_evidence', 'boottime_gpu_evidence', 'site'],
    ),
  },
  'plain/health': { operationId: 'health', summary: '`OK` as long as the process answers.', responses: plain('`OK`') },
  'plain/verifier-health': {
    operationId: 'health',
    summary: 'Answers as long as the process does.',
    responses: answers({ status: text('`ok`.'), service: text('`dstack-verifier`.') }),
  },
  'plain/verify': {
    operationId: 'upstream.verify',
    summary: "The route of upstream's `dstack-verifier`. It takes no expectations: new callers use /prpc/Verify.",
    requestBody: {
      required: true,
      ...json('`attestation`, or `quote` with `event_log` and `vm_config`.', {
        type: 'object',
        properties: {
          attestation: text('A versioned attestation in hex. With it, the other fields are not used.'),
          quote: text('A TDX quote in hex.'),
          event_log: text('Its event log, JSON text.'),
          vm_config: text('Its VM configuration, JSON text.'),
        },
      }),
    },
    responses: answers({
      is_valid: { type: 'boolean', description: 'The evidence is genuine, and of the OS image that it names.' },
      details: { type: 'object', description: 'See docs/reference/verifier-configuration.md.' },
      reason: { type: ['string', 'null'], description: 'Why it is not valid.' },
    }),
  },
  'plain/ready': {
    operationId: 'ready',
    summary: 'Whether load balancers should send callers here: 200 or 503.',
    responses: { 200: json('Ready.', READINESS), 503: json('Not ready.', READINESS), ...FAILED },
  },
  'plain/metrics': {
    operationId: 'metrics',
    summary: 'Counters for Prometheus.',
    responses: { ...plain('Text format 0.0.4.'), ...notFound('The settings or the compose file publish no metrics.') },
  },
  'plain/logs': {
    operationId: 'log',
    summary: 'What a container has written. Only if the compose file says `public_logs`.',
    parameters: [
      {
        name: 'name',
        in: 'path',
        required: true,
        description: 'Name or id of the container.',
        schema: { type: 'string' },
      },
      ...Object.entries({
        tail: 'Number of last lines, or `all` (default 1000).',
        since: 'Unix seconds, or how long ago, such as `10m`.',
        until: 'The same.',
        follow: 'Go on with what comes.',
        timestamps: 'Each line begins with its time.',
        text: 'Messages as text, not in base64.',
        bare: 'Messages alone, not as JSON.',
        ansi: 'Leave colours in bare text.',
      }).map(([name, description]) => ({ name, in: 'query', description, schema: { type: 'string' } })),
    ],
    responses: {
      ...plain('One JSON object a line: `channel` and `message`.'),
      ...notFound('There is no such container, or the logs are not public.', 'text/plain'),
      422: {
        description: 'A flag is neither true nor false.',
        content: { 'text/plain': { schema: { type: 'string' } } },
      },
    },
  },
  'plain/openapi': {
    operationId: 'openapi',
    summary: 'This document.',
    responses: { 200: json('OpenAPI 3.1.', { type: 'object' }), ...FAILED },
  },
  'plain/finish': {
    operationId: 'finish',
    summary: 'Ends onboarding: the process goes on as a KMS on the same port.',
    responses: plain('`OK`, before the switch.'),
  },
};
