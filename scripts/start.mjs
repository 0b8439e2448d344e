// `npm start`: installs packages, and runs `dstack dev` from the sources.
// oxlint-disable-next-line import/no-unassigned-import -- it ends an older Node before the imports below
import '../bin/required-node.mjs';

const { buildPageAndClient } = await import('./setup/compile.mjs');
const { installPackages } = await import('./setup/packages.mjs');

/** npm takes options that are not behind `--` for its own, and passes on only that they were there. */
function optionsTakenByNpm() {
  const given = (name) => process.env[`npm_config_${name}`] !== undefined;
  const values = [
    'compose',
    'secrets',
    'platform',
    'gpus',
    'replicas',
    'image_document',
    'dir',
    'kms_port',
    'agent_port',
  ].filter(given);
  if (values.length > 0)
    fail('npm keeps these options for itself: put ` -- ` before them, as in `npm start -- --platform nitro`');
  return ['once', 'onboard', 'chain'].filter(given).map((name) => `--${name}`);
}

function fail(message) {
  console.error(message);
  process.exit(2);
}

const options = optionsTakenByNpm();
await installPackages();
await buildPageAndClient();
// npm has moved to the top of the clone, but the user's paths start where the command was typed.
if (process.env.npm_lifecycle_event === 'start' && process.env.INIT_CWD) {
  process.chdir(process.env.INIT_CWD);
  process.env.PWD = process.env.INIT_CWD;
}
process.argv.splice(2, 0, 'dev', ...options);
// A literal would make the type check of the pages and scripts read all sources, with the browser's types.
await import(new URL('../src/bin/dstack.ts', import.meta.url).href);
