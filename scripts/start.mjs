// `npm start`: installs packages and compiles what is not up to date, then runs `dstack dev`.
import { goOnInCurrentNode, requireUsableNode } from '../bin/current-node.mjs';
import { compile, installPackages } from './setup.mjs';

/** npm takes options that are not behind `--` for its own, and passes on only that they were there. */
function optionsTakenByNpm() {
  const given = (name) => process.env[`npm_config_${name}`] !== undefined;
  const values = ['platform', 'dir', 'kms_port', 'agent_port'].filter(given);
  if (values.length > 0)
    fail('npm keeps these options for itself: put ` -- ` before them, as in `npm start -- --platform nitro`');
  return given('once') ? ['--once'] : [];
}

function fail(message) {
  console.error(message);
  process.exit(2);
}

requireUsableNode();
const options = optionsTakenByNpm();
installPackages({ addon: false });
await goOnInCurrentNode();
compile();
process.argv.splice(2, 0, 'dev', ...options);
await import('../dist/src/bin/dstack.js');
