import { afterAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { writeProject } from '../../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../../test/support/temp.ts';
import { parseManifest } from '../../manifest/manifest.ts';
import { proposeImage } from './propose-image.ts';

const root = tempDir('propose-image-compose');
afterAll(() => removeDir(root));

type Files = Record<string, string>;

const Dockerfile =
  'FROM base AS slim\nWORKDIR /app\nCOPY . .\nEXPOSE 3000\nFROM slim AS full\nFROM slim AS dev\nFROM slim';

async function propose(files: Files, domain = ['shop.example.com']) {
  const { text, notes } = await proposeImage(writeProject(root, { Dockerfile, ...files }), 'Dockerfile', { domain });
  parseManifest(text);
  expect(text + notes.join()).not.toContain('hunter2');
  return { ...parse(text), notes: notes.join('\n') };
}

const web = (settings: string, others = ''): string => `services: {web: {${settings}}, ${others}}`;
const compose = (settings: string, others = ''): Files => ({ 'compose.yaml': web(`build: ., ${settings}`, others) });

it.each([
  ['build: {target: full}', 'full'],
  ['image: acme/web', 'slim'],
  ['image: acme/web, build: !reset null, ports: !reset null', 'slim'],
])('a Compose file for production with %j is merged, and leaves out the override file', async (settings, target) => {
  const { image, data, notes } = await propose({
    'compose.yaml': web('build: {context: ., target: slim}, ports: [3000], volumes: ["a:/a"]'),
    'compose.override.yaml': web('volumes: ["b:/b"]'),
    'compose.prod.yaml': web(`${settings}, volumes: ["c:/c"]`),
  });
  expect([image.target, data]).toEqual([target, ['/a', '/c']]);
  expect(notes).toMatch(/^The proposal does not merge compose.override.yaml\.[^\n]*$/m);
  expect(notes).not.toMatch(/No service|Correct the file/);
});

it('an override file is merged if none for production exists, but not its stage for development', async () => {
  const files = {
    'compose.yaml': web('build: {context: ., target: slim}'),
    'compose.override.yml': web('build: {target: dev}, volumes: ["b:/b"]'),
  };
  expect(await propose(files)).toMatchObject({ image: { target: 'slim' }, data: ['/b'] });
});

it('a Compose service gets the build and the volumes of the service that it extends', async () => {
  const files = {
    'compose.yaml': web('extends: {file: shared/base.yaml, service: base}, ports: [4321], volumes: ["a:/a"]'),
    'shared/base.yaml': 'services: {base: {build: .., volumes: ["../photos:/b"]}}',
  };
  expect(await propose(files)).toMatchObject({ image: { port: 4321 }, data: ['/b', '/a'] });
});

it.each<[string, string, Files, string[] | undefined]>([
  ['[]', '[debug]', {}, ['/web']],
  ['[]', '[debug]', { '.env': 'COMPOSE_PROFILES=debug' }, ['/web']],
  ['[]', '[extra]', {}, ['/web']],
  ['[]', '[extra]', { '.env': 'COMPOSE_PROFILES=a,extra' }, ['/other', '/web']],
  ['[dev]', '[production]', {}, ['/other']],
  ['[web]', '[test]', {}, ['/web']],
  ['[dev]', '[test]', {}, undefined],
])('Compose services with the profiles %s and %s, and %j, give the `data` %j', async (own, others, files, data) => {
  const other = `other: {build: ., profiles: ${others}, ports: [9229], volumes: ["b:/other"]}`;
  const settings = `profiles: ${own}, command: serve, ports: [3000], volumes: ["a:/web"]`;
  expect((await propose({ ...compose(settings, other), ...files })).data).toEqual(data);
});

const many = (count: number, line: (index: number) => string): string =>
  Array.from({ length: count }, (_, index) => line(index)).join('\n');

it('a Compose file with 12,000 anchors is read', async () => {
  const anchors = many(12_000, (index) => `x-a${index}: &a${index} v\nx-b${index}: *a${index}`);
  expect((await propose({ 'compose.yaml': `${anchors}\n${web('build: ., ports: [4321]')}` })).image.port).toBe(4321);
});

it.each([
  [
    'multiplies itself',
    `x-0: &a0 [v]\n${many(40, (at) => `x-${at + 1}: &a${at + 1} [*a${at}, *a${at}]`)}`,
    'too many values',
  ],
  ['repeats a long text', `x-a: &a ${'$$'.repeat(50_000)}\nx-b: [${'*a,'.repeat(100)}]`, 'too many values'],
  ['has endless documents', '---\n'.repeat(100), 'more than 20 documents'],
  ['contains itself', 'x-a: &a {<<: *a}', 'endless alias'],
  ['repeats a key', web('build: ., build: hunter2'), 'the same key twice'],
  ['extends itself', web('extends: other', 'other: {extends: web}'), 'extends itself'],
  ['extends a missing service', web('extends: constructor'), 'does not exist'],
  ['extends a missing file', web('extends: {file: gone.yaml, service: a}'), '(in gone.yaml)'],
  ['includes itself', 'include: [compose.yaml]', 'more than 100 files'],
])('a Compose file that %s gets a note', async (_, text, reason) => {
  expect((await propose({ 'compose.yaml': text })).notes).toContain(reason);
});

const neighbours = 'search: {image: meilisearch, container_name: finder}, mysql: {image: mysql}';

it.each([
  'TZ=Europe/Berlin',
  'LANG=de_DE.UTF-8',
  'NODE_ENV=production',
  'DEBUG=false',
  'SELF_HOSTED=true',
  'WEB_CONCURRENCY=4',
  'HTTP_PORT=3000',
  'DB_CLIENT=mysql',
  'DB_FILE=/data/shop.db',
  'DATABASE_URL=file:/data/shop.db',
])('the Compose variable %s is copied', async (entry) => {
  const [name = '', value] = entry.split('=');
  const { env, requires } = await propose(compose(`environment: ["${entry}"], volumes: ["a:/data"]`, neighbours));
  expect([env, requires]).toEqual([{ [name]: value }, undefined]);
});

it.each([
  'API_TOKEN=hunter2',
  'ADMIN_PIN=1',
  `JWT_SECRET=\${UNSET:-hunter2}`,
  `TZ=\${ZONE:-UTC}`,
  'ZONE',
  `SITE=https://\${UNSET:?}/`,
  'MAIL=smtp://a:hunter2@mail.example.com',
  'DB_HOST=MySQL',
  'SEARCH=http://finder:7700',
  'BROKERS=search:9092',
])('the Compose variable %s becomes `requires`', async (entry) => {
  const { env, requires } = await propose({
    ...compose(`environment: ["${entry}"]`, neighbours),
    '.env': 'ZONE=hunter2',
  });
  expect([env, requires]).toEqual([undefined, [entry.split('=')[0]]]);
});

it.each([
  ['DEBUG=1', 'for development'],
  [`APP_DEBUG=\${UNSET}`, 'for development'],
  ['NODE_ENV=development', 'for development'],
  ['LOG_LEVEL=debug', 'for development'],
  ['NODE_OPTIONS=--inspect=0.0.0.0', 'for development'],
  ['DISABLE_AUTH=true', 'also sets'],
  ['FORCE_SSL=false', 'also sets'],
  ['LICENCE=hunter2', 'also sets'],
  ['CODE=123456', 'also sets'],
  ['HOOK=/hunter2', 'also sets'],
  ['DB_USER=mysql', 'also sets'],
  [`SMTP_PASSWORD=\${UNSET:-}`, 'also sets'],
  ['log.level=info', 'also sets'],
])('the Compose variable %s is only named', async (entry, reason) => {
  const { env, requires, notes } = await propose(compose(`environment: ["${entry}"]`, neighbours));
  expect([env, requires]).toEqual([undefined, undefined]);
  expect(notes.split('\n').find((note: string) => note.includes(reason))).toContain(entry.split('=')[0]);
});

it('the variables of an `env_file` become `requires`, except debug settings and empty ones', async () => {
  const files = {
    ...compose('env_file: .env'),
    '.env': 'TZ=UTC\nKEY=hunter2\nDEBUG=1\nEMPTY=\nCOMPOSE_PROJECT_NAME=a',
  };
  const { env, requires } = await propose(files);
  expect([env, requires.sort()]).toEqual([undefined, ['KEY', 'TZ']]);
});

it('the settings of a server that the host replaces refer to the new one', async () => {
  const variables = `DB_HOST: "db:5432", DB_USERNAME: a, DB_PASSWORD: hunter2, POSTGRES_DB: a, PG_URL: "postgres://a:hunter2@db/a",
    QUEUE: "redis://cache:6379", OLD_HOST: old.example.com, OLD_PASSWORD: hunter2`;
  const files = compose(`environment: {${variables}}`, 'db: {image: postgres}, cache: {image: redis}');
  const { env, requires } = await propose(files);
  expect(requires).toEqual(['OLD_PASSWORD']);
  expect(env).toEqual({
    DB_HOST: { expand: '$CLAUDECLUSTER_DATABASE_HOST:$CLAUDECLUSTER_DATABASE_PORT' },
    DB_USERNAME: { expand: '$CLAUDECLUSTER_DATABASE_USER' },
    DB_PASSWORD: { expand: '$CLAUDECLUSTER_DATABASE_PASSWORD' },
    POSTGRES_DB: { expand: '$CLAUDECLUSTER_DATABASE_NAME' },
    PG_URL: { expand: '$DATABASE_URL' },
    QUEUE: { expand: '$REDIS_URL' },
  });
});

it.each<[Files, object]>([
  [compose('stop_signal: SIGQUIT, stop_grace_period: 10m30s'), { stopSignal: 'SIGQUIT', stop: '630s' }],
  [{ 'compose.yaml': '# A comment\rservices:\r  web: {build: {target: SLIM}}' }, { image: { target: 'slim' } }],
  [compose('stop_grace_period: 2h'), { stop: '3600s', notes: expect.stringContaining('waits longer') }],
  [{ 'fly.toml': 'kill_signal = "SIGINT"\nkill_timeout = 300' }, { stopSignal: 'SIGINT', stop: '300s' }],
  [{ 'fly.toml': 'experimental = {kill_timeout = "2m"}' }, { stop: '120s' }],
  [{ 'fly.toml': 'mount = {destination = "/data"}' }, { data: ['/data'] }],
  [{ 'fly.toml': 'build = {build_target = "slim"}' }, { image: { target: 'slim' } }],
  [{ 'fly.toml': 'env = {TZ = "UTC", WORKERS = 2}' }, { env: { TZ: 'UTC', WORKERS: '2' } }],
])('the settings %j are taken as %j', async (files, fields) => {
  expect(await propose(files)).toMatchObject(fields);
});

it.each<[Files, string]>([
  [compose('command: serve hunter2'), '`command` of web'],
  [compose('entrypoint: []'), '`entrypoint` of web'],
  [compose('entrypoint: ""'), '`entrypoint` of web'],
  [{ 'compose.yaml': web('build: {target: gone}') }, 'the target gone'],
  [compose('working_dir: /srv'), '`working_dir` of web'],
  [compose('user: app'), '`user` of web'],
  [compose('pre_stop: [{command: drain}]'), '`pre_stop` of web'],
  [compose('stop_signal: SIGKILL'), 'the stop signal of compose.yaml'],
  [compose('stop_grace_period: $UNSET'), 'Write that as `stop`'],
  [{ 'fly.toml': 'experimental = {cmd = "serve hunter2"}' }, '`experimental.cmd` of fly.toml'],
  [{ 'fly.toml': 'experimental = {entrypoint = ["a"]}' }, '`experimental.entrypoint` of fly.toml'],
  [{ 'fly.toml': 'experimental = {exec = ["a"]}' }, '`experimental.exec` of fly.toml'],
  [{ 'fly.toml': 'files = [{guest_path = "/a", raw_value = "hunter2"}]' }, '`files` of fly.toml'],
])('the settings %j are named as %j', async (files, note) => {
  expect((await propose(files)).notes).toContain(note);
});

it("nothing is offered while the builder would copy files that Fly's own list keeps out", async () => {
  const fly = {
    'fly.toml': 'build = {ignorefile = "/fly.ignore"}',
    'fly.ignore': '\ufeff# private\r\n.env\r\nkeys\r\n',
  };
  const detail = { seen: '.dockerignore lacks keys', next: expect.stringContaining('fly.ignore to .dockerignore') };
  await expect(propose({ ...fly, '.dockerignore': '.env' })).rejects.toMatchObject({ code: 'refused', detail });
  const complete = { ...fly, '.dockerignore': 'keys\n.env\n' };
  expect((await propose(complete)).notes).not.toContain('fly.ignore');
  await expect(propose({ ...complete, 'Dockerfile.dockerignore': '' })).rejects.toMatchObject({ code: 'refused' });
});

it.each<[Files, boolean]>([
  [compose('ports: ["80:3000"]'), true],
  [compose('ports: ["0.0.0.0:80:3000"]'), true],
  [compose('ports: ["$UNSET:3000"]'), true],
  [compose('network_mode: host'), true],
  [compose('ports: ["127.0.0.1:80:3000"]'), false],
  [compose('ports: ["[::1]::3000"]'), false],
  [compose('ports: ["$UNSET:80:3000"]'), false],
  [compose('ports: [{target: 3000, host_ip: 10.0.0.5}]'), false],
  [compose('ports: ["3000:3000/udp"]'), false],
  [compose('expose: [3000]'), false],
  [compose('ports: [['), false],
  [{ 'fly.toml': '[[' }, false],
  [{ ...compose(`ports: ["\${BIND:-0.0.0.0}:80:3000"]`), '.env': 'BIND=127.0.0.1' }, false],
  [{ ...compose('ports: ["80:3000"]'), 'compose.prod.yaml': web('ports: ["127.0.0.1:80:3000"]') }, false],
  [{ 'fly.toml': 'http_service = {internal_port = 3000}' }, true],
  [{ 'fly.toml': 'services = [{internal_port = 3000, ports = [{port = 443}]}]' }, true],
  [{ 'fly.toml': 'services = [{internal_port = 3000}]' }, false],
])('without a domain, %j gives a public port: %s', async (files, isPublic) => {
  const { port, internal } = await propose(files, []);
  expect([port, internal]).toEqual(isPublic ? [3000, undefined] : [undefined, true]);
});

it.each([
  ['EXPOSE 3000/tcp', undefined],
  ['EXPOSE 9100 3000 22 53/udp', /ports 9100, 22 and 53\/udp closed.*`publicPorts: \[2222:22\]`/],
  ['EXPOSE 3000\nENV SMTP=2525\nEXPOSE $SMTP', /port 2525 closed.*2525:2525/],
  ['EXPOSE 3000 9000', /port 9000 closed\.$/],
  ['EXPOSE 3000 53/udp', /port 53\/udp closed\. UDP/],
])('the offer for %j names the ports that it leaves closed: %s', async (lines, note) => {
  expect((await propose({ Dockerfile: `FROM base\n${lines}` })).notes).toMatch(note ?? /^$/);
});

it('no line is suggested for a port that Compose keeps private', async () => {
  const files = { Dockerfile: 'FROM base\nEXPOSE 3000 9100', ...compose('ports: ["80:3000"]') };
  expect((await propose(files)).notes).toMatch(/port 9100 closed\.$/m);
});

it.each([[[]], [['shop.example.com']]])('with the domains %j, the line for a closed port is valid', async (domain) => {
  const dir = writeProject(root, { Dockerfile: 'FROM base\nEXPOSE 3000 22' });
  const { text, notes } = await proposeImage(dir, 'Dockerfile', { domain });
  const line = /`(publicPorts: [^`]+)`/.exec(notes.join())?.[1];
  expect(parseManifest(text + line).publishedPorts).toEqual([{ host: 2222, image: 22 }]);
});

it("the application's own address on localhost becomes its domain", async () => {
  const files = {
    ...compose('environment: {APP_URL: "http://localhost:3000/", API_URL: "http://localhost:4000"}'),
    '.env.example': 'DEFAULT_DOMAIN=localhost:3000\nINTERNAL_URL=http://localhost:3000\nAPP_URL=http://localhost:3000',
  };
  expect((await propose(files)).env).toEqual({
    APP_URL: 'https://shop.example.com/',
    DEFAULT_DOMAIN: 'shop.example.com',
  });
  expect((await propose(files, [])).env).toBeUndefined();
});

it("an image with PHP's page of an installer gets a password", async () => {
  expect((await propose({ 'app/install.php': '<?php' })).access).toEqual({ password: 'ACCESS_PASSWORD' });
});
