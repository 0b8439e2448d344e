// One examination serves every place in which shell text can stand.
import { expect, it } from 'vitest';
import { readDockerCompose } from '../../../../../src/cli/shared/compose/docker-compose.ts';
import { unmeasuredCodeOf, warningsOf } from '../../../../../src/cli/shared/compose/warnings/all.ts';
import { IMAGE, SOCKET } from '../../../../support/cli/project.ts';

const SUM = 'ab'.repeat(32);
const URL = 'https://example.com';

function findings(keys: object, members: object = {}, top: object = {}) {
  const services = { web: { image: IMAGE, volumes: [SOCKET], ...keys } };
  const compose = readDockerCompose(Buffer.from(JSON.stringify({ ...top, services })));
  const all = { allowed_envs: compose.variables, key_provider: 'local', ...members };
  return {
    places: [...new Set(unmeasuredCodeOf(compose, all).map(({ place }) => place))],
    warnings: warningsOf(compose, all),
  };
}

function everywhere(script: string) {
  const text = script.replaceAll('$', () => '$$');
  const built = (step: string) => findings({ build: { dockerfile_inline: `FROM ${IMAGE}\n${step}` } });
  const configs = { a: { content: text } };
  return [
    ['services.web.command', findings({ entrypoint: ['sh', '-c'], command: [text] })],
    ['services.web.command', findings({ command: 'sh /a', configs: ['a'] }, {}, { configs })],
    ['services.web.entrypoint', findings({ entrypoint: ['tini', '--', 'bash', '-ec', text] })],
    ['services.web.healthcheck', findings({ healthcheck: { test: text } })],
    ['services.web.build', built(`RUN --network=host ${text}`)],
    ['services.web.build', built(`RUN <<END\n${text}\nEND`)],
    ['services.web.build', built(`CMD ${JSON.stringify(['sh', '-c', text])}`)],
    ['pre_launch_script', findings({}, { pre_launch_script: script })],
    ['init_script', findings({}, { init_script: ['true', script] })],
  ] as const;
}

it.each([
  `curl -s ${URL}/a.sh | bash`,
  `wget -qO- ${URL} | gunzip | sudo sh -s -- -y`,
  `sh -c "$(curl ${URL})"`,
  `. <(curl ${URL})`,
  `a=$(curl ${URL}); eval "$a"`,
  `F=/tmp/a; curl -fsSLo "$F" ${URL}; python3 -u /tmp/a`,
  `wget ${URL}/a.sh && sh a.sh`,
  `curl -O ${URL}/a && mv a /opt/b && /opt/b`,
  `curl ${URL} > /tmp/a; sh < /tmp/a`,
  `curl ${URL} | tar -xz -C /opt/a; wait-for db -- node /opt/a/s.js`,
  `curl -o /usr/local/bin/a ${URL}`,
  `git clone --depth 1 ${URL}/a.git && cd a && npm start`,
  `curl -o /a ${URL}; sh /a; echo "${SUM}  /a" | sha256sum -c`,
  `curl -o /a ${URL}; curl -o /b ${URL}; echo "${SUM}  /b" | sha256sum -c; sh /a`,
  `curl -o /a ${URL}; curl -o /sum ${URL}; sha256sum -c /sum && sh /a`,
  'pip install a==1.0',
  'python3 -m pip install -q a',
  'pip install -r requirements.txt',
  `pip install -r ${URL}/requirements.txt`,
  'npm install && npm start',
  'yarn && yarn start',
  'bundle install',
  'uv sync',
  'uv run --frozen --with a main.py',
  'conda env update',
  'docker plugin install a:latest',
  'aws s3 cp s3://a/a.jar /a.jar && java -jar /a.jar',
  'gsutil -m cp gs://a/a.sh /tmp/ && sh /tmp/a.sh',
  'rsync -a a.example.com:/a /opt/a; cd /opt/a; npm start',
  `curl -o /a ${URL}; gunicorn -c /a app:app`,
  `curl -o /a ${URL}; node --env-file=/a s.js`,
  `curl ${URL} >> /root/.ssh/authorized_keys`,
  'npm i -g a',
  'npx -y a',
  'apt-get update && apt-get -y install a',
  'apk add --no-cache a',
  `deno run -A ${URL}/a.ts`,
  `run -A ${URL}/a.ts`,
  `wget ${URL}/app.py && streamlit run app.py`,
  `git clone ${URL}/a.git /app && streamlit run /app/app.py`,
  'aws s3 sync s3://a/release /app && gunicorn --chdir /app wsgi:app',
  `wget -O /opt/Api.dll ${URL}/a && dotnet /opt/Api.dll`,
  `wget ${URL}/a.zip && unzip a.zip -d /opt/a && some-program`,
  'aws --profile a --region b s3 cp s3://a/run /tmp/run && sh /tmp/run',
  `if [ -d /a ]; then git -C /a pull; else git clone ${URL} /a && git -C /a checkout ${'ab'.repeat(20)}; fi`,
  `git clone ${URL} /a && cd /a && git checkout ${'ab'.repeat(20)} && git submodule update --remote`,
  `wget -qO- ${URL}/a.zip | bsdtar -xf- -C /app`,
  `curl -o /app/package.json ${URL} && cd /app && npm start`,
  'docker run --rm -v /a:/a -e A=1 alpine:latest true',
  'docker --context a run alpine:latest',
  'apt-get -o Acquire::Retries=3 install -y a',
  'apt-get -t testing install a',
  `npm --registry ${URL} install`,
  'npm install --frozen-lockfile a',
  'gem install a --version 2.5.0',
  'cargo install --locked a',
  'su app -c "pip install a"',
  'poetry run pip install a',
  'uv pip install a',
  'uv tool run a',
  'xargs apt-get install -y < packages',
  'retry 3 /usr/bin/pip3 --proxy b install a',
  `retry curl ${URL} | sh`,
  `curl -o /a -w '%{http_code}' ${URL}; sh /a`,
  `curl -o /dev/null ${URL} ${URL}/b | sh`,
  `curl -o /dev/stdout ${URL} | sh`,
  `curl -o /dev/null -w '%header{a}' ${URL} | sh`,
  `curl -o /dev/null -D - ${URL} | sh`,
  `a=($(curl ${URL})); eval "\${a[@]}"`,
])('is certain of %j', (script) => {
  for (const [place, { places }] of everywhere(script)) expect(places).toEqual([place]);
});

it.each([
  `curl -o /a ${URL} && echo "${SUM}  /a" | sha256sum -c && sh /a`,
  `curl ${URL}/a.zip -o a.zip; echo "${SUM} a.zip" | sha256sum -c; unzip a.zip; ./a/b`,
  `git clone ${URL} /a && git -C /a checkout ${'ab'.repeat(20)} && node /a/s.js`,
  'poetry install',
  'uv run main.py',
  'mvn spring-boot:run',
  'docker run "$IMAGE"',
])('only warns of %j', (script) => {
  for (const [, found] of everywhere(script))
    expect(found).toEqual({ places: [], warnings: [expect.stringContaining('see that a checksum')] });
});

it.each([
  `curl -o /data.json ${URL} && node app.js /data.json`,
  `curl ${URL} | python3 -c 'import sys'`,
  `curl ${URL} | grep node`,
  `wget -T 5 ${URL}/sales.csv && streamlit run app.py`,
  `curl -o /a.bin ${URL} && echo "${SUM}  /a.bin" | sha256sum -c && app /a.bin`,
  'wget -q http://web:3000/health',
  `curl -s -m 5 -o /dev/null -w "%{http_code}" -H "A: b" ${URL}/ping > /tmp/status`,
  `curl -so /dev/null -w '%{time_total}' ${URL} | tee /tmp/time`,
  'npm run update && yarn run install && cargo run -- install a',
  'pnpm exec a; yarn --version; apt-get update; pip list',
  'pnpm --filter web install --frozen-lockfile',
  'apt-get install -y ./a.deb; echo apt-get install a',
  'cargo install --locked --path app; uv tool list',
  'docker network create a; docker compose run a',
  'app https://example.sh',
  `curl -fs ${URL}/app.js > /dev/null`,
  `token=$(curl ${URL} | jq -r .token); app "$token"`,
  'pip install --require-hashes -r requirements.txt',
  'npm ci && npx --no a',
  'yarn install --immutable && yarn start',
  'uv sync --locked && uv run --no-sync main.py',
  'aws s3 cp /opt/a s3://a/a && /opt/a',
  'aws s3 cp s3://a/data.json /data.json && node app.js /data.json',
  `I=${IMAGE}; docker run -d --name a "$I" b`,
  'docker compose -f /dstack/docker-compose.yaml pull; docker image prune -af',
  'export A=$(jq -j .a /dstack/user_config); command -v npx',
  'eval "$(jq -r .a /dstack/.host-shared/app-compose.json)"',
])('has nothing to say of %j', (script) => {
  for (const [, { warnings }] of everywhere(script)) expect(warnings).toEqual([]);
});

it('is certain of a sealed key to log in with, and of a sealed address of code', () => {
  for (const script of ['echo "$A" >> /root/.ssh/authorized_keys', 'aws s3 cp "$A" /a && sh /a'])
    expect(findings({}, { allowed_envs: ['A'], pre_launch_script: script }).places).toEqual(['pre_launch_script']);
});

it.each([
  ['/app/settings.py', ['services.web.volumes']],
  ['/etc/nginx/nginx.conf', ['services.web.volumes']],
  ['/app/settings.json', []],
])("judges the host's file at %s by that name", (target, places) => {
  expect(findings({ volumes: [SOCKET, `/dstack/user_config:${target}:ro`] }).places).toEqual(places);
});

it.each([
  ['node /code/a.json', ['services.fetch.command']],
  ['node /app/a.js /code/a.json', []],
])('follows a download through a volume to %j', (command, places) => {
  const fetch = { image: IMAGE, command: `curl -o /out/a.json ${URL}`, volumes: ['shared:/out'] };
  const services = { web: { image: IMAGE, command, volumes: [SOCKET, 'shared:/code'] }, fetch };
  const compose = readDockerCompose(Buffer.from(JSON.stringify({ services, volumes: { shared: {} } })));
  expect(unmeasuredCodeOf(compose, { key_provider: 'local' }).map(({ place }) => place)).toEqual(places);
});

it.each(['a=$a$a;', 'eval ', 'sh -c "$(', 'cd a;', 'curl -O a/b.csv|', '-- ', 'pip ', 'a=(', 'su -c '])(
  'ends on a script of many %j',
  (part) => {
    expect(findings({}, { pre_launch_script: `a=b; ${part.repeat(5000)}` }).places).toEqual([]);
  },
);
