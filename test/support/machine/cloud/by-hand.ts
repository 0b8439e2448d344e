// The process of `npm run cloud` inside the site. Its argument is the user's home.
import { Cloud } from './cloud.ts';

const [home] = process.argv.slice(2);
const cloud = await Cloud.start({ home, delaySeconds: 0 });
const variables = Object.entries(cloud.variables).map(([name, value]) => `${name}=${value}`);
await cloud.laptop.run(`printf '%s\\n' ${variables.join(' ')} >/etc/environment`, 'root');
console.log(`ready: ${home} is the laptop's home, and \`simulate --help\` lists the events. Its commands have:`);
console.log(variables.join('\n'));
