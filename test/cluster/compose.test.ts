/** Compares the offer's reading of Compose files with that of Compose itself. `config` needs no engine. */
import { execFileSync } from 'node:child_process';
import { join, relative } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { readComposeProject } from '../../src/project/proposals/image/compose/compose-project.ts';
import type { ComposePort, ComposeService } from '../../src/project/proposals/image/compose/compose-schema.ts';
import { mergeCompose, readVariables } from '../../src/project/proposals/image/compose/merge-compose.ts';
import { condaProgram } from '../support/conda.ts';
import { writeProject } from '../support/project.ts';
import { removeDir, tempDir } from '../support/temp.ts';

const program = condaProgram('docker-compose', '5');
const root = tempDir('compose');
afterAll(() => removeDir(root));

/** The part of the output of `config` that the offer uses. */
interface TheirService {
  image?: string;
  build?: { context: string; dockerfile: string; target?: string; args?: Record<string, string> };
  ports?: { target: number; published?: string; protocol: string; host_ip?: string }[];
  volumes?: { type: string; source?: string; target: string; read_only?: boolean }[];
  environment?: Record<string, string | null>;
  depends_on?: object;
  healthcheck?: { test?: string[]; retries?: number };
  command?: string[] | null;
  profiles?: string[];
  stop_signal?: string;
}

function askCompose(dir: string, options: string[]): Record<string, TheirService> {
  // No engine listens on this socket, so Compose cannot reach the machine's own.
  const env = { HOME: root, DOCKER_HOST: `unix://${join(root, 'no-engine.sock')}` };
  const output = execFileSync(program, [...options, 'config', '--no-consistency', '--format', 'json'], {
    cwd: dir,
    env,
    encoding: 'utf8',
    stdio: 'pipe',
  });
  return JSON.parse(output).services;
}

const sorted = (texts: string[] = []): string[] => [...new Set(texts)].sort();
const portText = ({ address, published, target, protocol }: ComposePort): string =>
  `${address}:${published}:${target}/${protocol}`;

function summarizeTheirs(dir: string, service: TheirService): object {
  const { image, build, ports, volumes, environment = {}, depends_on = {}, healthcheck, command } = service;
  const inProject = (path: string): string => relative(dir, path) || '.';
  // The output is a Compose file itself, so it escapes dollar signs.
  const values = Object.entries(environment).map(([name, text]) => `${name}=${text?.replaceAll('$$', '$') ?? '$'}`);
  return {
    image,
    build: build && [inProject(build.context), build.dockerfile, build.target, sorted(Object.keys(build.args ?? {}))],
    ports: sorted(
      ports?.map((port) => portText({ ...port, address: port.host_ip ?? '', published: Number(port.published) })),
    ),
    volumes: sorted(
      volumes?.map(({ type, source, target, read_only = false }) =>
        [type, type === 'bind' ? inProject(source ?? '') : source, target, read_only].join(),
      ),
    ),
    environment: sorted(values),
    dependencies: sorted(Object.keys(depends_on)),
    check: [healthcheck?.test, healthcheck?.retries?.toString()],
    command: command ?? undefined,
    profiles: sorted(service.profiles),
    signal: service.stop_signal,
  };
}

function summarizeOurs(service: ComposeService): object {
  const { image, build, ports, volumes, environment, depends_on, healthcheck, command } = service;
  const args = sorted(Object.keys(build?.args ?? {}));
  return {
    image: image ?? undefined,
    build: build ? [build.context, build.dockerfile ?? 'Dockerfile', build.target, args] : undefined,
    ports: sorted(ports?.map(portText)),
    volumes: sorted(volumes?.map(({ type, source, target, isReadOnly }) => [type, source, target, isReadOnly].join())),
    environment: sorted(Object.entries(environment ?? {}).map(([name, { text }]) => `${name}=${text}`)),
    dependencies: sorted(Object.keys(depends_on ?? {})),
    check: [healthcheck?.test, healthcheck?.retries],
    command: command ?? undefined,
    profiles: sorted(service.profiles ?? []),
    signal: service.stop_signal,
  };
}

const base = `services:
  web:
    build: {context: ./app, target: development, args: [A=1, B=2]}
    command: [serve, --reload]
    ports: ["3000:3000", "127.0.0.1:9229:9229"]
    volumes: ["files:/files", "./app:/app", "/cache"]
    environment: [ONE=1, TWO=2, THREE]
    depends_on: [db]
    healthcheck: {test: [CMD, first, check], retries: 3}
  db: {image: "postgres:18"}
`;
const overridden = (lines: string): Record<string, string> => ({ '1.yaml': base, '2.yaml': `services:\n  ${lines}` });

// The files whose name is a number are merged in that order.
it.each<[string, Record<string, string>]>([
  ['keys of `build`', overridden('web: {build: {target: production, args: {B: 3, C: 4}}}')],
  ['a short `build`', overridden('web: {build: ./other}')],
  ['ports', overridden('web: {ports: ["3000:3000", "[::1]:80:3000", 53/udp, {target: 81, published: 8081}]}')],
  ['mounts of one path', overridden('web: {volumes: ["other:/files:ro", {type: bind, source: x, target: /app}]}')],
  ['a list and a mapping of variables', overridden('web: {environment: {ONE: null, TWO: true, FOUR: 1.5}}')],
  ['commands', overridden('web: {command: [run], healthcheck: {test: second}, stop_signal: SIGINT}')],
  ['a command that is null', overridden('web: {command: null}')],
  ['dependencies', overridden('web: {depends_on: {cache: {condition: service_started}}}\n  cache: {image: redis}')],
  ['!reset', overridden('web: {image: shop, build: !reset null, ports: !reset []}')],
  [
    '!reset of a variable',
    {
      '1.yaml': 'services: {web: {image: a, environment: {A: a, B: b}}}',
      '2.yaml': 'services: {web: {environment: {A: !reset null}}}',
    },
  ],
  ['!reset inside `build`', overridden('web: {build: {target: !reset null}, command: !reset null}')],
  ['!reset of a service', overridden('web: {depends_on: !reset []}\n  db: !reset null')],
  ['!override', overridden('web: {ports: !override ["80:80"], volumes: !override [], environment: !override {A: b}}')],
  ['several documents in a file', { '1.yaml': `${base}---\nservices: {web: {ports: !override [80]}}` }],
  [
    'anchors and merge keys',
    {
      '1.yaml': `x-a: &a {image: a, ports: [1], environment: &variables {A: a, B: a}}
x-b: &b {image: b, stop_signal: SIGHUP}
services:
  one: {<<: [*a, *b], ports: [2]}
  two: {environment: {B: own, <<: *variables}, <<: *b}`,
    },
  ],
  [
    'a tag inside an anchor',
    { '1.yaml': base, '2.yaml': 'x-closed: &closed {ports: !reset []}\nservices: {web: {<<: *closed}}' },
  ],
  [
    '`extends`',
    {
      '1.yaml': `${base}  worker: {extends: web, ports: !reset [], volumes: ["jobs:/files"], profiles: [jobs]}
  clock: {extends: {service: worker}, command: [tick], environment: {ONE: one}}`,
    },
  ],
  [
    '`extends` of another file',
    {
      '1.yaml': 'services: {web: {extends: {file: shared/a.yaml, service: app}, volumes: ["./own:/own"]}}',
      '2.yaml': 'services: {web: {build: {target: production}}}',
      'shared/a.yaml': 'services: {app: {extends: {file: deep/b.yaml, service: app}, build: .., env_file: a.env}}',
      'shared/deep/b.yaml': 'services: {app: {volumes: ["./data:/data"], ports: [80]}}',
      'shared/a.env': 'A=a',
    },
  ],
  [
    '`include`',
    {
      '1.yaml': 'include: [db/a.yaml, {path: [api/a.yaml, api/b.yaml]}]\nservices: {web: {build: .}}',
      '2.yaml': 'services: {db: {ports: [5432]}}',
      '.env': 'OUTER=outer',
      'db/.env': 'OUTER=inner\nINNER=inner',
      'db/a.yaml': 'services: {db: {image: postgres, volumes: ["./data:/data"], environment: [A=$OUTER, B=$INNER]}}',
      'api/a.yaml': 'services: {api: {build: {target: a}}}',
      'api/b.yaml': 'services: {api: {build: {target: b}}}',
    },
  ],
  [
    'variables',
    {
      '.env': '# A comment\nSET=value # another\nEMPTY=\nexport QUOTED="a b"\nPORT=81\n',
      'a.env': 'FILE=a\nOWN=a\nLAST=a',
      'b.env': 'LAST=b',
      '1.yaml': `services:
  web:
    image: shop:\${TAG:-latest}
    ports: ["\${BIND:-127.0.0.1:80}:\${PORT:-80}"]
    env_file: [a.env, {path: b.env}, {path: gone.env, required: false}]
    environment:
      - OWN=own
      - QUOTED
      - A=$SET/\${SET}x/$$SET/}
      - B=\${EMPTY:-a}/\${EMPTY-b}/\${UNSET-c}/\${SET:?needed}
      - C=\${SET:+a}/\${EMPTY:+b}/\${EMPTY+c}/\${UNSET+d}
      - D=\${UNSET:-\${OTHER:-\${SET}}}`,
    },
  ],
])('the offer reads %s as Compose does', (_, files) => {
  const dir = writeProject(root, files);
  const names = Object.keys(files).filter((name) => /^\d\.yaml$/.test(name));
  const theirs = askCompose(dir, [...names.flatMap((name) => ['--file', name]), '--profile', '*']);
  const ours = mergeCompose(dir, names, readVariables(dir, '.env'));
  expect(new Map([...ours].map(([name, service]) => [name, summarizeOurs(service)]))).toEqual(
    new Map(Object.entries(theirs).map(([name, service]) => [name, summarizeTheirs(dir, service)])),
  );
});

const only = (name: string): string => `services: {${name}: {build: .}}`;
const withProfiles = 'services: {web: {build: .}, a: {image: a, profiles: [a]}, b: {image: b, profiles: [b, c]}}';

it.each<Record<string, string>>([
  { 'compose.yaml': only('a'), 'compose.yml': only('b'), 'docker-compose.yml': only('c') },
  { 'docker-compose.yaml': only('a'), 'docker-compose.yml': only('b') },
  { 'compose.yaml': only('a'), 'compose.override.yml': only('b') },
  { 'docker-compose.yml': only('a'), 'docker-compose.override.yml': only('b') },
  { 'compose.yaml': withProfiles },
  { 'compose.yaml': withProfiles, '.env': 'COMPOSE_PROFILES=c,d' },
])('the offer takes the services that Compose starts from %j', (files) => {
  const dir = writeProject(root, files);
  const ours = readComposeProject(dir).services.map(({ name }) => name);
  expect(sorted(ours)).toEqual(sorted(Object.keys(askCompose(dir, []))));
});
