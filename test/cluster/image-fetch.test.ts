/** The program of a build fetches with the real skopeo: from docker-registry, and from a server that misbehaves. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener, type Server } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { hostAndPort } from '../../src/base/address.ts';
import { readImageSettings } from '../../src/release/image-settings.ts';
import { type BuildInput, type BuildOutcome, createBuildProgram } from '../support/build-program.ts';
import { type Registry, registryLogin, registryPassword, startRegistry } from '../support/image-registry.ts';
import { addBlob, digestOf, type ImageFiles, imageFiles, type TestImage } from '../support/images.ts';
import { freePorts } from '../support/ports.ts';
import { tempDir } from '../support/temp.ts';

const imageWith = (text: string): TestImage => ({ layers: [{ 'bin/true': { content: 'x', mode: 0o755 } }, { text }] });
const secrets = { LOGIN: registryLogin };
const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));
const blobName = (digest: string): string => `blobs/${digest.replace(':', '/')}`;
const failureOf = ({ error }: BuildOutcome): string =>
  `${error?.message} => ${error?.detail.next} (${error?.detail.seen})`;

function textOf(outcome: BuildOutcome): string {
  expect(outcome.error, failureOf(outcome)).toBeUndefined();
  return readFileSync(join(outcome.dir, '_image/text'), 'utf8');
}

let registry: Registry;
let digest: string;
beforeAll(async () => {
  registry = await startRegistry();
  digest = await registry.push('shop:1', imageWith('one'), '--format=v2s2');
});
afterAll(() => registry?.stop());

const fromRegistry = (name: string): BuildInput => ({
  image: `${registry.address}/${name}`,
  secrets,
  env: { NODE_EXTRA_CA_CERTS: registry.caFile },
});

async function listen(server: Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** A registry without TLS. Every tag has the document `tagged`. */
async function startMock() {
  const files: ImageFiles = new Map();
  const mock = {
    files,
    image: '',
    tagged: {} as object,
    /** The tags and digests that were requested. */
    asked: [] as string[],
    /** By the last part of the path. */
    handlers: new Map<string, RequestListener>(),
    /** Returns its manifest, which the test may change. */
    publish(image: TestImage) {
      for (const [name, bytes] of imageFiles(image)) files.set(name, bytes);
      const read = (name: string) => JSON.parse(String(files.get(name)));
      const manifest = read(blobName(read('index.json').manifests[0].digest));
      mock.tagged = manifest;
      return manifest;
    },
  };
  const server = createServer((request, response) => {
    const name = request.url?.split('?')[0]?.split('/').at(-1) ?? '';
    if (name !== '') mock.asked.push(name);
    const handler = mock.handlers.get(name);
    if (handler) return handler(request, response);
    const body = files.get(blobName(name)) ?? json(mock.tagged);
    if (request.url?.includes('/manifests/'))
      response.setHeader('content-type', JSON.parse(String(body)).mediaType ?? '');
    response.end(body);
  });
  mock.image = `${await listen(server)}/shop:1`;
  return mock;
}

it('an image comes with its digest, and neither log, cache nor release has the login', async () => {
  const program = createBuildProgram();
  const outcome = await program.build({ ...fromRegistry('shop:1'), manifestEnv: { PATH: '/in/the/image' } });
  expect(textOf(outcome)).toBe('one');
  expect(readImageSettings(outcome.dir)?.origin).toEqual({ ref: `${registry.address}/shop:1`, digest });
  const root = join(program.cacheDir, '..');
  const paths = readdirSync(root, { recursive: true, encoding: 'utf8' }).map((name) => join(root, name));
  const files = paths.filter((path) => statSync(path, { throwIfNoEntry: false })?.isFile());
  const all = outcome.log + files.map((path) => readFileSync(path, 'latin1')).join();
  for (const form of [registryPassword, btoa(registryLogin)]) expect(all).not.toContain(form);
  expect(textOf(await program.build(fromRegistry(`shop:ignored@${digest}`)))).toBe('one');
});

it.each<[string, string, BuildInput, RegExp]>([
  ['an unknown tag', 'shop:2', {}, /has no such image => check the name and the tag/],
  ['an unknown digest', `shop@${digestOf(json(1))}`, {}, /has no such image => check the name and the digest/],
  ['no login', 'shop:1', { secrets: {} }, /needs a login.*login: REGISTRY_LOGIN.*secrets set shop REGISTRY_LOGIN/],
  [
    'a wrong login',
    'shop:1',
    { secrets: { LOGIN: 'ann:wrong' } },
    /rejects the login in LOGIN.*secrets set shop LOGIN/,
  ],
  ['a login without a user', 'shop:1', { secrets: { LOGIN: 'token' } }, /form user:password.*secrets set shop LOGIN/],
  ['an untrusted certificate', 'shop:1', { env: {} }, /does not trust the certificate.*certs\.d/],
  ['no skopeo', 'shop:1', { env: { PATH: '/nonexistent' } }, /skopeo is not installed => run `claudecluster setup`/],
])('a fetch with %s names the remedy', async (_, name, input, expected) => {
  expect(failureOf(await createBuildProgram().build({ ...fromRegistry(name), ...input }))).toMatch(expected);
});

it('a fetch from a registry that is down fails', async () => {
  const image = `127.0.0.1:${(await freePorts(1))[0]}/shop`;
  expect(failureOf(await createBuildProgram().build({ image }))).toMatch(/connection to \S+ has failed.*HTTPS_PROXY/);
});

it("a fetch uses the manifest's proxy, and needs TLS for a registry on another machine", async () => {
  let target = registry.address;
  const proxy = createServer().on('connect', (_, socket) => {
    socket.write('HTTP/1.1 200 OK\r\n\r\n');
    pipeline(socket, connect(hostAndPort(target)), socket, () => {});
  });
  const url = `http://${await listen(proxy)}`;
  const input = {
    ...fromRegistry(''),
    image: 'registry.example/shop:1',
    manifestEnv: { HTTPS_PROXY: url, HTTP_PROXY: url },
  };
  expect(textOf(await createBuildProgram().build(input))).toBe('one');
  target = (await startMock()).image.replace(/\/.*/, '');
  expect(failureOf(await createBuildProgram().build(input))).toContain('registry.example does not use TLS');
});

it('the cache saves unchanged blobs, drops old ones and replaces a damaged one', async () => {
  const mock = await startMock();
  const { build, cacheDir } = createBuildProgram();
  const fetch = (input?: BuildInput): Promise<BuildOutcome> => {
    mock.asked.length = 0;
    return build({ image: mock.image, ...input });
  };
  const cached = (layer: { digest: string }): string => join(cacheDir, 'image', blobName(layer.digest));
  const [base, old] = mock.publish(imageWith('one')).layers;
  const first = await fetch();
  expect([textOf(first), existsSync(cached(old))]).toEqual(['one', true]);
  expect([(await fetch()).dir, mock.asked]).toEqual([first.dir, ['1']]);

  mock.publish(imageWith('two'));
  expect([textOf(await fetch()), existsSync(cached(old))]).toEqual(['two', false]);
  expect(mock.asked).not.toContain(base.digest);
  writeFileSync(cached(base), randomBytes(base.size));
  expect(textOf(await fetch())).toBe('two');
  await fetch({ rebuild: true });
  expect(mock.asked).toContain(base.digest);
});

it('an image becomes a release although its cache is beyond the bound', async () => {
  const mock = await startMock();
  const { build, cacheDir } = createBuildProgram();
  const [layer] = mock.publish({ ...imageWith('one'), compress: (tar) => tar }).layers;
  mock.handlers.set(layer.digest, (_, response) => {
    const sparse = join(cacheDir, 'image/large');
    writeFileSync(sparse, '');
    truncateSync(sparse, 3 * 1024 ** 3);
    response.end(mock.files.get(blobName(layer.digest)));
  });
  expect([textOf(await build({ image: mock.image })), existsSync(join(cacheDir, 'image'))]).toEqual(['one', false]);
});

it("an index gives the hosts' image, under its own digest", async () => {
  const mock = await startMock();
  const own = process.arch === 'x64' ? 'amd64' : process.arch;
  const manifests = ['s390x', own].map((architecture) => ({
    ...addBlob(mock.files, 'manifest.v1+json', json(mock.publish({ ...imageWith(architecture), architecture }))),
    platform: { os: 'linux', architecture },
  }));
  mock.tagged = { schemaVersion: 2, mediaType: 'application/vnd.oci.image.index.v1+json', manifests };
  const outcome = await createBuildProgram().build({ image: mock.image });
  expect([textOf(outcome), readImageSettings(outcome.dir)?.origin?.digest]).toEqual([own, digestOf(json(mock.tagged))]);
  manifests.pop();
  expect(failureOf(await createBuildProgram().build({ image: mock.image }))).toMatch(/another architecture.*s390x/);
});

it.each<[string, Partial<TestImage>, (url: string) => object]>([
  ['another architecture', { architecture: 's390x' }, () => ({})],
  ['too large', {}, () => ({ size: 2 * 1024 ** 3 })],
  ['a layer outside its registry', {}, (url) => ({ urls: [url] })],
])('an image is refused before its layers are fetched: %s', async (why, settings, change) => {
  const mock = await startMock();
  const { layers } = mock.publish({ ...imageWith('one'), ...settings });
  Object.assign(layers[0], change(`http://${mock.image}/${layers[0].digest}`));
  expect(failureOf(await createBuildProgram().build({ image: mock.image, secrets }))).toContain(why);
  for (const layer of layers) expect(mock.asked).not.toContain(layer.digest);
});

it.each(['layer', 'configuration', 'manifest'])('a %s with a wrong digest is refused', async (part) => {
  const mock = await startMock();
  const { layers, config } = mock.publish(imageWith('one'));
  const blob = part === 'layer' ? layers[1] : config;
  if (part === 'manifest') mock.image += `@${digestOf(json(1))}`;
  else mock.files.get(blobName(blob.digest))?.fill(1, 4, 8);
  expect(failureOf(await createBuildProgram().build({ image: mock.image }))).toContain('does not match its digest');
});

it('a fetch ends when the registry stalls in a layer', async () => {
  const mock = await startMock();
  mock.handlers.set(mock.publish(imageWith('one')).layers[1].digest, (_, response) => response.write('x'));
  const outcome = await createBuildProgram({ registryIdleMs: 2_000 }).build({ image: mock.image });
  expect(failureOf(outcome)).toContain('has sent nothing for 2s');
});

it("the registry's token server gets the login, and its error cannot show the password", async () => {
  const mock = await startMock();
  mock.publish(imageWith('one'));
  const challenge = { 'www-authenticate': `Bearer realm="http://${mock.image}/token"` };
  mock.handlers.set('', (_, response) => response.writeHead(401, challenge).end());
  mock.handlers.set('token', ({ headers }, response) => {
    if (headers.authorization === `Basic ${btoa(registryLogin)}`) return response.end(json({ token: 'granted' }));
    const errors = [{ code: 'UNAUTHORIZED', message: 'hunter2 is wrong' }];
    return response.writeHead(401, { 'content-type': 'application/json' }).end(json({ errors }));
  });
  const { build } = createBuildProgram();
  expect(textOf(await build({ image: mock.image, secrets }))).toBe('one');
  const failure = failureOf(await build({ image: mock.image, secrets: { LOGIN: 'ann:hunter2' } }));
  expect(failure).toMatch(/rejects the login.*\*\*\* is wrong/);
});

it("an image's contents reach root through the spool", async () => {
  const spoolDir = tempDir('spool');
  expect(textOf(await createBuildProgram({ spoolDir }).build(fromRegistry('shop:1')))).toBe('one');
  expect(readdirSync(spoolDir)).toHaveLength(1);
});
