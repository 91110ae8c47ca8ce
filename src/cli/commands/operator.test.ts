import { afterEach, expect, it, vi } from 'vitest';
import { stringify } from 'yaml';
import { inlineConfig } from '../../base/inline-config.ts';
import { configFile } from '../../client/context.ts';
import { fakeServices, fakeServiceView } from '../../client/testing/services.ts';
import { loadClientConfig } from '../../config/client.ts';
import { fakeSession, fakeStatus, fakeWorld, run } from '../testing/fakes.ts';

afterEach(() => void vi.unstubAllEnvs());

async function create(flags: string) {
  const changeMembers = vi.fn(async () => ({ certificate: '-----BEGIN C', ca: '-----BEGIN A' }));
  const created: string[] = [];
  const services = fakeServices({
    list: async () => [fakeServiceView()],
    create: async (name) => void created.push(name),
  });
  const result = await run(
    ['operator', 'create', 'ci', ...flags.split(' ')],
    fakeWorld(fakeSession({ changeMembers }, { services })),
  );
  return { ...result, changeMembers, created };
}

it('`operator create` asks for the services of an app-deployer, and creates the missing ones', async () => {
  const { changeMembers, created, err } = await create('--role app-deployer --service shop --service blog');
  expect(changeMembers.mock.calls).toMatchObject([
    [{ role: 'app-deployer', services: ['shop', 'blog'] }, expect.any(String)],
  ]);
  expect([created, err()]).toEqual([['blog'], 'Created the service blog.\n']);
});

it.each([
  ['--role app-deployer', 'add --service NAME'],
  ['--role deployer --service blog', 'cannot be limited'],
  ['--role app-deployer --service blog --service *', 'invalid service name'],
  ['--role app-deployer --service blog --address gateway', 'HOST:PORT'],
])('`operator create %s` is refused and changes nothing', async (flags, reason) => {
  const { code, err, changeMembers, created } = await create(flags);
  expect([code, changeMembers.mock.calls, created]).toEqual([2, [], []]);
  expect(err()).toContain(reason);
});

it.each([
  [{ ssh: { '127.0.0.1:7420': 'root@one' } }, 'ssh:\n  127.0.0.1:7420: root@one', 'through `ssh root@one`'],
  [{}, 'addresses:\n  - 127.0.0.1:7420\nnodes', 'add this line to the file'],
])('`operator create` on a single server passes on the way through ssh, or asks for one', async (own, text, remark) => {
  const tls = { ca: '-----BEGIN A', cert: '-----BEGIN C', key: '-----BEGIN K' };
  vi.stubEnv('CLAUDECLUSTER_CONFIG', stringify({ addresses: ['127.0.0.1:7420'], ...own, tls }));
  const nodes = fakeStatus()
    .nodes.slice(0, 1)
    .map((node) => ({ ...node, address: '127.0.0.1:7420' }));
  const session = fakeSession({ status: async () => fakeStatus({ nodes }), changeMembers: async () => ({}) });
  const { out, err } = await run(['operator', 'create', 'ci'], fakeWorld(session, { env: process.env }));
  expect([out(), err()]).toEqual([expect.stringContaining(text), expect.stringContaining(remark)]);
});

function loadFromVariable(value: string) {
  vi.stubEnv('CLAUDECLUSTER_CONFIG', value);
  return loadClientConfig(configFile(fakeWorld(fakeSession(), { env: process.env }).ctx, {}));
}

it('a CI file works as the value of CLAUDECLUSTER_CONFIG, as text or as base64', async () => {
  const text = (await create('--role app-deployer --service shop --address gateway.invalid:443')).out();
  for (const value of [text.trim(), text.replaceAll('\n', '\r\n'), btoa(text), btoa(text).replace(/.{76}/g, '$&\n')]) {
    expect(loadFromVariable(value)).toMatchObject({
      file: inlineConfig,
      addresses: ['gateway.invalid:443'],
      relay: true,
      tls: { key: expect.stringMatching(/^-----BEGIN PRIVATE KEY/) },
    });
  }
});

it('the error about a damaged or misplaced CI variable does not print its key', async () => {
  const text = (await create('--role app-deployer --service shop')).out();
  const keyLine = text.trim().split('\n').at(-3)?.trim() ?? '';
  for (const attempt of [
    () => loadFromVariable(text.replaceAll('\n', ' ')),
    () => loadFromVariable(text.replace(/^ +/gm, '')),
    () => loadFromVariable(text.slice(-200)),
    () => configFile(fakeWorld(fakeSession()).ctx, { config: text }),
  ]) {
    const error = await Promise.resolve()
      .then(() => void attempt())
      .catch(JSON.stringify);
    expect(error).toContain('CLAUDECLUSTER_CONFIG');
    expect(error).not.toContain(keyLine.slice(0, 20));
  }
});
