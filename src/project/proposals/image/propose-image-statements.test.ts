import { afterAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { writeProject } from '../../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../../test/support/temp.ts';
import { parseManifest } from '../../manifest/manifest.ts';
import { notesOnDockerfile } from '../first-manifest.ts';
import { listDockerfiles } from './find-dockerfile.ts';
import { proposeImage } from './propose-image.ts';

const root = tempDir('propose-image-statements');
afterAll(() => removeDir(root));

const Dockerfile = 'FROM base\nWORKDIR /app\nCOPY . .\nCMD ["serve"]\n';

const dockerfilesIn = (dir: string): string[] => listDockerfiles(dir).choices.map(({ build }) => build.dockerfile);

async function propose(files: Record<string, string>) {
  const dir = writeProject(root, files);
  const { text, notes } = await proposeImage(dir, dockerfilesIn(dir)[0] ?? '', { domain: ['shop.example.com'] });
  parseManifest(text);
  expect(text + notes.join()).not.toContain('hunter2');
  return { ...parse(text), notes: notes.join('\n') };
}

const withService = (lines: string, files: Record<string, string> = {}) =>
  propose({ Dockerfile, 'compose.yaml': `services:\n  app:\n    build: .\n    ${lines}\n`, ...files });

it.each([
  ['--interval=5s \\\r\n  CMD curl --fail http://localhost:9001/ready || exit 1\r', '/ready'],
  ['CMD ["wget", "-q", "--spider", "http://127.0.0.1:9001"]', '/'],
  ['CMD wget -qO- "http://localhost:$PORT/up" > /dev/null 2>&1', '/up'],
  ['CMD curl -f localhost:9002/up', undefined],
  ['CMD curl -fL localhost:9001', undefined],
  ['CMD curl localhost:9001/$KEY', undefined],
  ['CMD ["/healthcheck", "a b"]', undefined],
  ['CMD pgrep serve', undefined],
  ['CMD TOKEN=hunter2 check', undefined],
  ['CMD []', undefined],
  ['CMD check\nHEALTHCHECK NONE', undefined],
  ['CMD check\nFROM other', undefined],
])('HEALTHCHECK %j is proposed as the `health` %j', async (check, health) => {
  const files = { Dockerfile: `${Dockerfile}ENV KEY=hunter2\nEXPOSE 9001\nHEALTHCHECK ${check}\n` };
  expect((await propose(files)).health).toEqual(health);
});

it.each([
  ['check', undefined],
  ['pgrep node', '/'],
])("with the HEALTHCHECK %j, the framework's `health` is %j", async (check, health) => {
  const files = {
    Dockerfile: `${Dockerfile}HEALTHCHECK CMD ${check}`,
    'package.json': '{"dependencies": {"next": "16"}}',
  };
  expect((await propose(files)).health).toBe(health);
});

it('a note says that the HEALTHCHECK runs although Compose turns it off', async () => {
  const files = { Dockerfile: `${Dockerfile}HEALTHCHECK CMD check` };
  expect((await withService('healthcheck: {disable: true}', files)).notes).toContain('HEALTHCHECK runs, although');
});

it('the offer for an image of Go has no notes on the port in its code', async () => {
  const files = { Dockerfile, 'go.mod': 'module a', 'a.go': 'package main\nhttp.ListenAndServe(address)' };
  expect((await propose(files)).notes).not.toContain('os.Getenv');
});

it('a Dockerfile without EXPOSE is proposed with the port of its HEALTHCHECK', async () => {
  const files = { Dockerfile: `${Dockerfile}HEALTHCHECK CMD curl -f http://localhost:8123/up` };
  expect(await propose(files)).toMatchObject({ image: { port: 8123 }, health: '/up' });
});

const tree = {
  '.gitignore': 'ignored/\npartly/*\n!partly/.gitkeep\n*.db\nseeded/*\n!seeded/empty.db\n',
  'seeded/empty.db': '',
  'ignored/photo.jpg': '',
  'partly/.gitkeep': '',
  'partly/photo.jpg': '',
  'lib/main.py': '',
  'shop.db': '',
};

it.each([
  ['"files:/app/var/"', ['var']],
  ['"inner:/data/inner", {type: volume, source: files, target: /data}', ['/data']],
  ['"./ignored:/a:rw,z", "./partly:/b", "./missing:/c"', ['/a', '/b', '/c']],
  ['"./seeded:/app/seeded"', ['seeded']],
])('the Compose volumes %s are proposed as the `data` %j', async (volumes, data) => {
  const notes = expect.not.stringContaining('mounts at');
  expect(await withService(`volumes: [${volumes}]`, tree)).toMatchObject({ data, notes });
});

it.each([
  '.:/srv',
  'code:/app',
  'code:/app/lib',
  './lib:/opt/lib',
  './shop.db:/app/shop',
  './missing.json:/etc/shop.json',
  '/var/run/docker.sock:/var/run/docker.sock',
  '../outside:/outside',
  'files:/files:ro',
])('the Compose volume %s gets a note instead of `data`', async (volume) => {
  const { data, notes } = await withService(`volumes: ["${volume}"]`, tree);
  expect(data).toBeUndefined();
  expect(notes).toContain(`mounts at ${volume.split(':')[1]}.`);
});

it('a Compose volume for dependencies is not proposed as `data`', async () => {
  expect((await withService('volumes: ["modules:/app/node_modules"]')).data).toBeUndefined();
});

it.each([
  ['ports: ["127.0.0.1:80:8123/tcp", "53:53/udp"]', 8123],
  ['ports: [{target: 8123, published: 80}]', 8123],
  ['expose: [8123]', 8123],
  ['healthcheck: {test: "curl -f localhost:8123/up"}', 8123],
  ['ports: [5173]\n    command: vite', 5173],
])('a Compose service with %j is proposed with `image.port` %i', async (lines, port) => {
  expect((await withService(lines)).image.port).toBe(port);
});

it("the port of a Compose service's own command does not replace EXPOSE", async () => {
  const files = { Dockerfile: `${Dockerfile}EXPOSE 80` };
  expect((await withService('ports: [5173]\n    command: vite', files)).image.port).toBe(80);
});

it('the volumes of a Compose service that builds another stage are not proposed as `data`', async () => {
  const lines = 'ports: [80]\n  assets: {build: {target: assets}, volumes: ["cache:/cache"]}';
  expect((await withService(lines)).data).toBeUndefined();
});

it('a Compose file gives its databases and the names of its variables, and notes name the rest', async () => {
  const compose = `\ufeffx-app: &app
  build: {context: ., args: [TOKEN=hunter2]}
  environment: {SECRET_KEY: $KEY, API_KEY: null, PASSWORD: hunter2, DATABASE_URL: "postgres://a:hunter2@db"}
services:
  jobs: {<<: *app, command: work hunter2}
  web: {<<: *app, ports: ["80:8000"], env_file: .env}
  db: {image: "docker.io/library/postgres:17"}
  cache: {image: "redis:7-alpine"}
  search: {image: "getmeili/meilisearch"}
`.replaceAll('\n', '\r\n');
  const { notes, ...fields } = await propose({ Dockerfile, 'docker-compose.yml': compose });
  expect(fields).toMatchObject({ image: { port: 8000 }, database: 'postgres', redis: true });
  expect(fields.requires).toEqual(['SECRET_KEY', 'API_KEY', 'PASSWORD']);
  for (const part of [
    'needs SECRET_KEY, API_KEY and PASSWORD,',
    'provide search of',
    'Dockerfile as jobs',
    'variables from .env, which the project lacks',
    'passes TOKEN',
  ])
    expect(notes).toContain(part);
});

it('the volumes of a Compose file for production count beside the file that builds the image', async () => {
  const files = { 'compose.prod.yml': 'services: {app: {volumes: ["files:/data"]}}' };
  expect((await withService('ports: [80]', files)).data).toEqual(['/data']);
});

it('fly.toml gives the Dockerfile, the port, the mounts, the check and the release command', async () => {
  const fly = `build = {dockerfile = "/other/Dockerfile"}
deploy = {release_command = "bin/migrate up"}
env = {TOKEN = "hunter2"}
mounts = {source = "data", destination = "/data"}
[[services]]
internal_port = 8080
http_checks = [{path = "/private", headers = {Authorization = "hunter2"}}, {path = "/up"}]
`;
  expect(await propose({ 'other/Dockerfile': Dockerfile, Dockerfile, 'fly.toml': fly })).toMatchObject({
    image: { dockerfile: 'other/Dockerfile', port: 8080 },
    data: ['/data'],
    health: '/up',
    releaseCommand: 'bin/migrate up',
    requires: ['TOKEN'],
  });
});

it.each([
  ['compose.yaml', 'services:\n  app: {environment: [A=hunter2', 'is not valid YAML'],
  ['compose.yaml', 'services: *hunter2', 'The proposal leaves out compose.yaml'],
  ['compose.yaml', 'services: {app: {build: ., volumes: hunter2}}', 'services.app.volumes has an unexpected form'],
  ['compose.yaml', 'services: {app: {build: other, volumes: ["a:/a"]}}', 'No service that compose.yaml starts builds'],
  ['fly.toml', 'env = {A = hunter2', 'not valid TOML'],
  ['fly.toml', 'http_service = {internal_port = "hunter2"}', 'http_service.internal_port has'],
  ['fly.toml', 'deploy = {release_command = "env A=hunter2 migrate"}', 'sets a variable'],
])('%s with %j adds only a note to the proposal', async (file, text, note) => {
  const { name: _name, notes, ...fields } = await propose({ Dockerfile, [file]: text });
  expect(Object.keys(fields)).toEqual(['image', 'domain']);
  expect(notes).toContain(note);
});

it.each(['compose.yaml', 'fly.toml'])('a %s that is too large to read gets a note', async (file) => {
  expect((await propose({ Dockerfile, [file]: '#'.repeat(2 ** 21) })).notes).toContain(`leaves out ${file}`);
});

const staged = 'FROM a AS dev\nFROM a AS api\nFROM a';
const building = (build: string): string => `services: {app: {build: ${build}}}`;

it.each<[Record<string, string>, string | undefined]>([
  [{ 'docker/Dockerfile': Dockerfile, 'package.json': '{}' }, 'dockerfile: docker/Dockerfile'],
  [{ 'web/Dockerfile': Dockerfile, 'web/go.mod': '' }, 'dockerfile: web/Dockerfile, context: web'],
  [{ 'web/Dockerfile': 'FROM a\nCOPY web/go.mod .', 'web/go.mod': '' }, 'dockerfile: web/Dockerfile'],
  [
    { 'a/Dockerfile': staged, 'b/Dockerfile': staged, 'compose.yml': building('{context: ./b/, target: api}') },
    'dockerfile: b/Dockerfile, context: b, target: api',
  ],
  [{ Dockerfile: staged, 'compose.yml': building('{target: dev}') }, 'dockerfile: Dockerfile'],
  [{ Dockerfile: 'FROM a AS app\nCMD a\nFROM a AS assets\nFROM app AS test' }, 'dockerfile: Dockerfile, target: app'],
  [{ Dockerfile: 'FROM a AS production\nFROM production AS dev' }, 'dockerfile: Dockerfile, target: production'],
  [{ '.devcontainer/Dockerfile': Dockerfile, 'store/Dockerfile': 'FROM postgres:17' }, undefined],
  [{ 'Dockerfile.dev': Dockerfile, 'compose.yml': building('{dockerfile: Dockerfile.dev}') }, undefined],
])('the note about the Dockerfile of %j has %j', (files, settings) => {
  const [note = ''] = notesOnDockerfile(writeProject(root, files));
  expect(/image: \{(.*?), port: \d/.exec(note)?.[1]).toBe(settings);
});

it.each<[Record<string, string>, number]>([
  [{ Dockerfile: `${Dockerfile}EXPOSE 8080` }, 8080],
  [{ Dockerfile, 'compose.yml': 'services: {app: {build: ., ports: ["80:8123"]}}' }, 8123],
  [{ Dockerfile: 'FROM a AS api\nEXPOSE 81\nFROM a\nEXPOSE 82', 'compose.yml': building('{target: api}') }, 81],
  [{ Dockerfile: 'FROM nginx' }, 80],
])('the note about the Dockerfile of %j has the port %i', (files, port) => {
  expect(notesOnDockerfile(writeProject(root, files)).join()).toContain(`, port: ${port}}`);
});

it('the offer for a stage without EXPOSE says how to run it as a worker, and takes nothing from another stage', async () => {
  const stages = 'FROM a AS api\nEXPOSE 81\nHEALTHCHECK CMD check\nFROM a AS worker';
  const { health, notes } = await propose({ Dockerfile: stages, 'compose.yml': building('{target: worker}') });
  expect(health).toBeUndefined();
  expect(notes).toContain('If it is a worker that serves nothing, remove');
});

it.each<[string[], string[]]>([
  [['docker/app.Dockerfile'], ['docker/app.Dockerfile']],
  [
    ['docker/alpine.Dockerfile', 'docker/default.Dockerfile'],
    ['docker/default.Dockerfile', 'docker/alpine.Dockerfile'],
  ],
  [
    ['Dockerfile', 'Dockerfile.prod', 'Dockerfile.prod.dockerignore'],
    ['Dockerfile.prod', 'Dockerfile'],
  ],
  [
    ['Dockerfile', 'worker/Dockerfile.prod'],
    ['Dockerfile', 'worker/Dockerfile.prod'],
  ],
  [
    ['build/Dockerfile', 'build/Dockerfile.arm64'],
    ['build/Dockerfile', 'build/Dockerfile.arm64'],
  ],
  [['Dockerfile.dev', 'Dockerfile.build', 'Dockerfile.j2', 'dockerfile.md', 'dockerfile.test.ts'], []],
])('among %j, the choices of a Dockerfile are %j', (paths, choices) => {
  expect(dockerfilesIn(writeProject(root, Object.fromEntries(paths.map((path) => [path, Dockerfile]))))).toEqual(
    choices,
  );
});

it('a note lists several Dockerfiles, each with its own port', () => {
  const dir = writeProject(root, { 'api.Dockerfile': `${Dockerfile}EXPOSE 8123`, 'web/Containerfile.arm': Dockerfile });
  expect(notesOnDockerfile(dir).join()).toContain(
    '`image: {dockerfile: api.Dockerfile, port: 8123}`, or `image: {dockerfile: web/Containerfile.arm, port: 3000}` (that port is a guess).',
  );
});

it.each([
  ['FROM a\nCMD ["node", "a.js"]', 'src/a.js', false],
  ['FROM a\nCMD ["sh", "start.sh"]', 'start.sh', false],
  ['FROM a\nCOPY package*.json yarn.lock pnpm-lock.yaml ./\nRUN npm ci', 'a.js', false],
  ['FROM a\nRUN --mount=type=bind,source=requirements.txt,target=/r pip install -r /r', 'a.py', false],
  ['FROM a AS other\nCOPY . .\nFROM a', 'a.go', false],
  ['FROM a AS build\nCOPY . .\nFROM a\nCOPY --from=build /out /', 'a.go', true],
  ['FROM a\nRUN --mount=type=cache,target=/c --mount=target=. go build -o /shop', 'a.go', true],
  ['FROM a AS production\nCOPY . .\nFROM a AS dev', 'a.go', true],
  ['FROM ghost:6', 'backup.sh', true],
])('the Dockerfile %j of a project with %s is offered: %s', (text, file, isOffered) => {
  const dir = writeProject(root, { Dockerfile: text, [file]: '' });
  expect(dockerfilesIn(dir)).toEqual(isOffered ? ['Dockerfile'] : []);
  expect(notesOnDockerfile(dir).join().includes("copies none of the project's code")).toBe(!isOffered);
});

it("the paths of a Compose file in a subdirectory start at that file's directory", async () => {
  const compose = `services:
  app:
    build: {context: .., dockerfile: deploy/Dockerfile}
    volumes: ["../ignored:/photos", "../lib:/opt/lib", "../../outside:/outside"]
`;
  const files = { ...tree, 'deploy/Dockerfile': Dockerfile, 'deploy/compose.yaml': compose };
  expect(await propose(files)).toMatchObject({
    image: { dockerfile: 'deploy/Dockerfile' },
    data: ['/photos'],
    notes: expect.stringContaining('deploy/compose.yaml mounts at /opt/lib and /outside.'),
  });
});

it.each([
  [['compose.yaml', 'docker-compose.postgres.yml'], 'docker-compose.postgres.yml'],
  [['compose.yaml', 'deploy/compose.yaml'], 'deploy/compose.yaml'],
  [['a/compose.yaml', 'b/compose.yaml'], 'a/compose.yaml and b/compose.yaml'],
  [['compose.override.yaml', 'dev/compose.yaml', 'compose.test.yml'], 'compose.override.yaml'],
])('of the Compose files %j, a note names %s as unread', async (paths, unread) => {
  const textOf = (path: string): string =>
    `services: {app: {build: ${path.includes('/') ? '..' : '.'}, volumes: ["files:/${path.replace(/\W/g, '')}"]}}`;
  const { data, notes } = await propose({ Dockerfile, ...Object.fromEntries(paths.map((one) => [one, textOf(one)])) });
  expect(data).toEqual(paths.includes('compose.yaml') ? ['/composeyaml'] : undefined);
  expect(notes).toContain(`does not merge ${unread}.`);
});

it.each([
  ['ghcr.io/acme/shop:latest', ['/data']],
  ['acme/Shop.', ['/data']],
  ['acme/other', undefined],
  ['shop', undefined],
])('a Compose service of the project "shop" that runs the image %s gives the `data` %j', async (image, data) => {
  const compose = `services: {app: {image: "${image}", volumes: ["files:/data"]}}`;
  expect((await propose({ Dockerfile, 'package.json': '{"name": "shop"}', 'compose.yml': compose })).data).toEqual(
    data,
  );
});

it.each([
  ['{test: [CMD, curl, -f, "http://localhost:9001/up"]}', '/up'],
  ['{test: "wget -q --spider localhost:$$PORT/up || exit 1"}', '/up'],
  [`{test: "curl -f localhost:\${PORT:-9001}/up"}`, '/up'],
  ['{test: [CMD-SHELL, "check $$HOME"]}', { exec: ['/bin/sh', '-c', 'check $$HOME'] }],
  [`{test: [CMD, check, "\${TOKEN:-hunter2}"]}`, undefined],
  ['{test: "TOKEN=hunter2 check"}', undefined],
  ['{test: "pgrep serve"}', undefined],
  [`{test: "curl -f localhost:9001/\${TOKEN:-hunter2}"}`, undefined],
  ['{test: [NONE]}', undefined],
  ['{disable: true}', undefined],
  ['{interval: 5s}', '/own'],
  ['{test: [CMD, check]}\n    command: vite', '/own'],
])('the Compose healthcheck %s over a HEALTHCHECK is proposed as the `health` %j', async (check, health) => {
  const files = { Dockerfile: `${Dockerfile}EXPOSE 9001\nHEALTHCHECK CMD curl -f localhost:9001/own` };
  expect((await withService(`healthcheck: ${check}`, files)).health).toEqual(health);
});

it.each([
  ['--start-period=30s CMD check', '{}', undefined],
  ['--interval=5s --start-period=1m30s CMD check', '{}', '180s'],
  ['--start-period=2m CMD pgrep serve', '{}', '240s'],
  ['--start-period=5h CMD check', '{}', '3600s'],
  ['--start-period=90000ms CMD check --start-period=1h', '{}', '180s'],
  ['--start-period=soon CMD check', '{}', undefined],
  ['--start-period=5s CMD check', '{start_period: 45s}', '90s'],
  ['--start-period=45s CMD check', '{test: other}', '90s'],
  ['--start-period=45s CMD check', '{disable: true}', undefined],
])('HEALTHCHECK %s with the Compose healthcheck %s is proposed with `ready` %s', async (own, stated, ready) => {
  const files = { Dockerfile: `${Dockerfile}HEALTHCHECK ${own}` };
  expect((await withService(`healthcheck: ${stated}`, files)).ready).toBe(ready);
});

it('a note names the timings of a check that hosts do not take', async () => {
  const files = { Dockerfile: `${Dockerfile}HEALTHCHECK --timeout=30s CMD check` };
  expect((await withService('healthcheck: {test: other, retries: 9}', files)).notes).toContain(
    "check's timeout and retries.",
  );
  expect((await withService('healthcheck: {test: check}')).notes).not.toContain("check's");
});

it('the note on a Compose neighbour that hosts do not provide says how the image reaches it on the host', async () => {
  const { notes } = await withService('ports: [80]\n  cache: {image: memcached}');
  expect(notes).toMatch(/provide cache of compose\.yaml\..*127\.0\.0\.1.*`hostPorts` under `image`/);
});

it('a note says how to pass on the parts of the URL of a database', async () => {
  const { notes } = await withService('ports: [80]\n  cache: {image: redis}');
  expect(notes).toContain('`REDIS_HOST: {expand: $CLAUDECLUSTER_REDIS_HOST}`');
  expect(notes).not.toContain('CLAUDECLUSTER_DATABASE');
});

it('a dockerfile in lower case comes first, and its release stage replaces one that uploads', () => {
  const stages = ['release', 'rootless', 'nightly'].map(
    (name) => `FROM base AS ${name}\nCOPY . .\nEXPOSE 81\nCMD serve`,
  );
  const dir = writeProject(root, {
    'docker/dockerfile': `${stages.join('\n')}\nFROM base AS upload-artifact\nRUN upload`,
    'docker/builder-go.dockerfile': 'FROM golang\nCOPY . .',
    'extra/push/Dockerfile': 'FROM base\nCOPY . .',
  });
  expect(listDockerfiles(dir).choices.map(({ build }) => [build.dockerfile, build.target])).toEqual([
    ['docker/dockerfile', 'release'],
    ['extra/push/Dockerfile', undefined],
  ]);
});
