/** A copy of a server's disk boots beside the original. Each test continues from the one before. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { beforeAll, expect, it } from 'vitest';
import { readDocument } from '../support/manual.ts';
import { initCluster, joinCluster, statusOf, useHosts, waitUntilHealthy } from './support/cluster.ts';
import type { Host } from './support/host.ts';
import { type App, answerOf, change, deployGood, greetingOf, waitForAnswer } from './support/services.ts';

const { at } = useHosts(3, { voters: 0 });
const original = (): Host => at(0);
const clone = (): Host => at(1);
const worker = (): Host => at(2);
let app: App;

/** The system's files are the same on all hosts. */
async function bootCloneOf(host: Host): Promise<void> {
  await Promise.all([host.cutPower(), clone().cutPower()]);
  const dirs = ['etc', 'var/lib'].map((dir) => `${host.root}/./${dir}`);
  execFileSync('rsync', ['-aHR', '--numeric-ids', '--delete', ...dirs, join(clone().root, '/')]);
  await Promise.all([host.boot(), clone().boot()]);
}

async function expectRefused(...words: string[]): Promise<void> {
  const { code, stderr } = await clone().run(['claudecluster', ...words]);
  expect([code, stderr], words.join(' ')).toEqual([3, expect.stringContaining('belongs to another machine')]);
}

beforeAll(async () => {
  await initCluster(original());
  app = await deployGood(original(), { manifest: { hosts: ['host1'] } });
  await bootCloneOf(original());
  await waitUntilHealthy(original(), 1);
  await Promise.all([waitForAnswer(original(), app), waitForAnswer(clone(), app)]);
});

it("a clone's commands are refused, and the original keeps serving", async () => {
  await expectRefused('stop', app.name, '--yes');
  await expectRefused('stop', app.name, '--yes', '--config', '/etc/claudecluster/operator/config.yaml');
  await expectRefused('leave', '--yes');
  await expectRefused('store', 'compact');
  await expectRefused('backup', 'save');
  await expectRefused('recover', '--from-survivor', '--yes');
  expect(await answerOf(original())).toBe(greetingOf(app));
});

it('while the original is off, a command on its clone ends at once, and names both remedies', async () => {
  // The network of a test host still refuses connections after a power cut.
  await clone().ok(['ip', 'route', 'add', 'unreachable', original().address]);
  const { code, stderr } = await clone().run(['claudecluster', 'stop', app.name, '--yes']);
  expect([code, stderr]).toEqual([1, expect.stringMatching(/nothing responds there.*systemctl mask.*readvertise/s)]);
  await clone().ok(['ip', 'route', 'del', 'unreachable', original().address]);
});

it("the guide's commands make a clone harmless, also after a reboot", async () => {
  const [, block = ''] =
    /## A clone of a server.*?```sh\n(.*?)```/s.exec(readDocument('docs/operating/cluster.md')) ?? [];
  const { stderr } = await clone().run(['claudecluster', 'status']);
  for (const line of block.trim().split('\n')) expect(stderr).toContain(line);
  const running = async (): Promise<string[]> =>
    (await clone().ok(['ps', '-eo', 'user:32='])).split('\n').filter((user) => /^(ccs-|claudecluster)/.test(user));
  await clone().ok(['sh', '-ec', block]);
  expect(await running()).toEqual([]);
  await clone().reboot();
  expect(await running()).toEqual([]);
  await clone().ok(['systemctl', 'unmask', 'claudecluster', 'claudecluster-services']);
  await clone().reboot();
});

it('a clone of the only voter takes its own address, and then its commands change only itself', async () => {
  const { code, stderr } = await clone().run(['claudecluster', 'node', 'readvertise', clone().address]);
  expect([code, stderr]).toEqual([0, expect.stringContaining('a second cluster')]);
  const stopped = await change(clone(), 'stop', app.name);
  expect(stopped.code, stopped.text).toBe(0);
  expect([await answerOf(clone()), await answerOf(original())]).toEqual(['', greetingOf(app)]);
  const { nodes, byHand } = await statusOf(original());
  expect([nodes.map(({ address }) => address), byHand]).toEqual([[`${original().address}:7420`], undefined]);
});

it('a host behind NAT keeps its commands, and its clone does not get them', async () => {
  // The public address leads to the host, but is on none of its interfaces.
  await original().ok([
    'sh',
    '-ec',
    'ip route add local 10.77.0.150 dev lo; echo 10.77.0.150 nat.example >> /etc/hosts',
  ]);
  await original().ok(['claudecluster', 'node', 'readvertise', 'nat.example']);
  await bootCloneOf(original());
  await waitUntilHealthy(original(), 1);
  await expectRefused('stop', app.name, '--yes');
  await clone().cutPower();
  await original().ok(['claudecluster', 'node', 'readvertise', original().address]);
});

it("a worker's clone takes the node over only after the original is shut down", async () => {
  const token = await original().ok(['claudecluster', 'token', 'create', '--role', 'worker']);
  const joined = await joinCluster(worker(), original(), token.trim());
  expect(joined.code, joined.stderr).toBe(0);
  await bootCloneOf(worker());
  await waitUntilHealthy(original(), 2);
  await expectRefused('node', 'readvertise', clone().address);
  await worker().ok(['systemctl', 'stop', 'claudecluster']);
  await expectRefused('leave', '--yes');
  await clone().ok(['claudecluster', 'node', 'readvertise', clone().address]);
  await waitUntilHealthy(clone(), 2);
});
