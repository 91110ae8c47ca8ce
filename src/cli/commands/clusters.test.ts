import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { chooseConfig, refuseOtherCluster } from '../../client/choose-cluster.ts';
import { clusterFile, selectionFile } from '../../client/cluster-directory.ts';
import { findSavedCluster, saveCluster } from '../../client/saved-clusters.ts';
import { operatorFileOf } from '../../client/testing/operator-file.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { fakeWorld, run, unavailable } from '../testing/fakes.ts';

const voters = { addresses: ['10.0.0.1:7420', '10.0.0.2:7420'], nodes: ['host1', 'host2'] };
const operatorFile = await operatorFileOf('one', voters);
const manifest = 'name: shop\nrun: ./shop\ncluster: prod\nenvironments:\n  staging: { cluster: lab }\n  demo: {}\n';
let home: string;
beforeEach(() => {
  home = tempDir('home');
});
afterEach(() => removeDir(home));

function write(path: string, text: string): void {
  mkdirSync(dirname(join(home, path)), { recursive: true });
  writeFileSync(join(home, path), text);
}

/** The first one is selected. */
function save(...names: string[]): void {
  for (const name of names) saveCluster({ HOME: home }, { name, operatorFile });
}

/** `used` is the name of the file that the command has connected with. */
async function cli(words: string, { cwd = '.', ...env }: Record<string, string> = {}) {
  let used: string | undefined;
  const connect = (file: string): Promise<never> => {
    used = basename(file, '.yaml');
    return Promise.reject(unavailable);
  };
  const context = { cwd: join(home, cwd), env: { HOME: home, ...env }, connect, serveMcp: connect, serveUi: connect };
  return { ...(await run(words.split(' '), fakeWorld(undefined, context))), used };
}

describe('the cluster of a command', () => {
  beforeEach(() => {
    save('usual', 'prod', 'lab');
    write('shop/claudecluster.yaml', manifest);
  });

  it.each<[string, Record<string, string>, string, string]>([
    ['status', {}, 'usual', 'Using the cluster usual (selected).'],
    ['status', { cwd: 'shop' }, 'prod', 'Using the cluster prod (from claudecluster.yaml).'],
    ['deploy --yes', { cwd: 'shop' }, 'prod', ''],
    ['deploy shop --yes', {}, 'prod', ''],
    ['deploy shop --env staging --yes', {}, 'lab', ''],
    ['deploy shop --env demo --yes', {}, 'prod', ''],
    ['deploy . --manifest shop/claudecluster.yaml --yes', {}, 'prod', ''],
    ['deploy .. --yes', { cwd: 'shop' }, 'usual', ''],
    ['logs --env staging', { cwd: 'shop' }, 'lab', ''],
    ['logs shop-staging', { cwd: 'shop' }, 'lab', ''],
    ['secrets list shop --env staging', { cwd: 'shop' }, 'lab', ''],
    ['run --env staging -- ls', { cwd: 'shop' }, 'lab', ''],
    ['services --cluster lab', {}, 'lab', ''],
    ['mcp', { cwd: 'shop' }, 'prod', ''],
    ['ui --cluster lab', {}, 'lab', ''],
    ['status', { cwd: 'shop', CLAUDECLUSTER_CLUSTER: 'lab' }, 'lab', '(from CLAUDECLUSTER_CLUSTER)'],
    ['status --cluster usual', { cwd: 'shop', CLAUDECLUSTER_CLUSTER: 'lab' }, 'usual', '(from --cluster)'],
    ['status --cluster lab', { CLAUDECLUSTER_CONFIG: '/ci.yaml' }, 'ci', 'not the cluster lab from --cluster'],
    ['status --config /a.yaml', { cwd: 'shop', CLAUDECLUSTER_CONFIG: '/ci.yaml' }, 'a', 'Using --config, not the'],
  ])('%s with %j is %s', async (words, surroundings, name, remark) => {
    const { used, err } = await cli(words, surroundings);
    expect([used, err()]).toEqual([name, expect.stringContaining(remark)]);
  });

  it.each([
    ['shop.tar.gz', ['-czf', 'shop.tar.gz', 'shop']],
    ['shop.tar', ['-cf', 'shop.tar', '-C', 'shop', '.']],
    ['shop.tar.xz', ['-cJf', 'shop.tar.xz', 'shop']],
  ])('deploy %s follows the manifest in the archive', async (archive, args) => {
    write('shop/example/claudecluster.yaml', 'name: example\ncluster: usual\n');
    execFileSync('tar', args, { cwd: home });
    const { used } = await cli(`deploy ${archive} --env staging --yes`, { PATH: process.env.PATH ?? '' });
    expect(used).toBe('lab');
  });

  it.each([
    ['cluster: prd', 'status', /names the cluster prd, which is not saved.*did you mean prod/s],
    ['cluster: prod\nrun: [', 'rollback shop --yes', /cannot tell which cluster to use/],
    ['cluster: prod', 'status --cluster=', /invalid name of a cluster/],
    ['cluster: prod', 'rollback shop --local --dry-run --cluster lab', /works on the node of this host/],
    ['cluster: prod', 'leave --cluster lab', /unknown option/],
  ])('is never a guess: %j and %s', async (lines, words, error) => {
    write('shop/claudecluster.yaml', `name: shop\n${lines}\n`);
    const { used, code, err } = await cli(words, { cwd: 'shop' });
    expect([used, code, err()]).toEqual([undefined, 2, expect.stringMatching(error)]);
  });

  it('does not depend on a broken manifest that names none', async () => {
    write('shop/claudecluster.yaml', 'name: shop\nrun: [');
    expect((await cli('rollback shop --yes', { cwd: 'shop' })).used).toBe('usual');
  });

  it('is not chosen among several if the selected one is gone', async () => {
    writeFileSync(selectionFile({ HOME: home }), 'deleted\r\n');
    expect((await cli('status')).err()).toContain('names the cluster deleted, which is not saved');
    writeFileSync(selectionFile({ HOME: home }), '');
    expect((await cli('status')).err()).toContain('several clusters are saved, and none is selected');
  });

  it("is an installed host's own, unless another one is named", async () => {
    const paths = hostPaths(home);
    mkdirSync(dirname(paths.operatorConfig), { recursive: true });
    writeFileSync(paths.operatorConfig, '');
    const { ctx } = fakeWorld(undefined, { cwd: home, env: { HOME: home } });
    expect(await chooseConfig(ctx, {}, {}, paths)).toBe(paths.operatorConfig);
    expect(await chooseConfig(ctx, {}, { path: 'shop' }, paths)).toBe(clusterFile(ctx.env, 'prod'));
  });

  it("an MCP server refuses a project of another cluster, unless it has a file of the user's choice", async () => {
    const ctx = { cwd: home, env: { HOME: home } };
    const prod = clusterFile(ctx.env, 'prod');
    await refuseOtherCluster(ctx, prod, { path: 'shop' });
    await refuseOtherCluster(ctx, '/agent.yaml', { path: 'shop', env: 'staging' });
    await expect(refuseOtherCluster(ctx, prod, { path: 'shop', env: 'staging' })).rejects.toThrow('the cluster lab');
  });
});

it('the only saved cluster is used without a remark, and without any the error names setup', async () => {
  expect((await cli('status')).err()).toContain('claudecluster setup USER@HOST');
  save('prod');
  const { used, err } = await cli('status');
  expect([used, err()]).toEqual(['prod', expect.not.stringContaining('Using')]);
});

it('a pipeline needs no saved cluster for a manifest that names one', async () => {
  write('claudecluster.yaml', manifest);
  const { used, err } = await cli('deploy --yes', { CLAUDECLUSTER_CONFIG: '/ci.yaml' });
  expect([used, err()]).toEqual(['ci', expect.not.stringContaining('prod')]);
});

describe('clusters', () => {
  const sshOf = (name: string): string[] => Object.values(findSavedCluster({ HOME: home }, name)?.ssh ?? {});
  beforeEach(() => write('ann.yaml', `\ufeff${operatorFile.replaceAll('\n', '\r\n')}`));

  it('lists, selects and removes saved clusters, and never prints a key', async () => {
    expect((await cli('clusters')).out()).toContain('claudecluster setup');
    expect((await cli('clusters add prod ann.yaml --ssh ann@server')).out()).toContain('It is selected.');
    expect((await cli('clusters add lab ann.yaml')).out()).toContain('claudecluster clusters use lab');
    expect((await cli('clusters')).out()).toMatch(/^ +lab .*10.0.0.2:7420\n\* +prod +operator\/ann +\S+ +ann@server$/m);
    await cli('clusters use lab');
    const listed = await cli('clusters --json');
    expect(listed.json()).toMatchObject([{ clusters: [{ name: 'lab', selected: true }, { name: 'prod' }] }]);
    expect(listed.out()).not.toContain('BEGIN');
    expect((await cli('clusters remove lab')).code).toBe(2);
    expect((await cli('clusters remove lab --yes --json')).json()).toEqual([{ removed: 'lab', selected: 'prod' }]);
  });

  it('add takes a destination for each voter, and keeps them for a new certificate', async () => {
    await cli('clusters add prod ann.yaml --ssh host1=ann@one --ssh 10.0.0.2=two:2222');
    await cli('clusters add prod ann.yaml');
    expect(sshOf('prod')).toEqual(['ann@one', 'two:2222']);
  });

  it.each([
    ['add prod ann.yaml --ssh one --ssh two', 'which voter is two?'],
    ['add prod ann.yaml --ssh host9=nine', 'no voter host9'],
    ['add prod ann.yaml --ssh host1=-oProxyCommand=x', 'not a destination for ssh'],
    ['add prod missing.yaml', 'cannot read missing.yaml'],
    ['add prod claudecluster.yaml', 'is the manifest of a service'],
    ['add ../prod ann.yaml', 'invalid name of a cluster'],
    ['use prod', 'the cluster prod is not saved'],
    ['prod', "unknown command 'clusters prod'"],
  ])('%s is refused', async (words, message) => {
    write('claudecluster.yaml', manifest);
    const { code, err } = await cli(`clusters ${words}`);
    expect([code, err()]).toEqual([2, expect.stringContaining(message)]);
    expect(() => readFileSync(clusterFile({ HOME: home }, 'prod'))).toThrow('ENOENT');
  });
});

it("audit tail on a laptop asks its cluster, and a node's commands do not advise setup there", async () => {
  save('prod');
  for (const flag of ['', ' --cluster prod', ` --config ${clusterFile({ HOME: home }, 'prod')}`])
    expect((await cli(`audit tail${flag}`)).used).toBe('prod');
  expect((await cli('audit tail', { CLAUDECLUSTER_CONFIG: operatorFile })).used).toBeDefined();
  for (const words of ['audit verify', 'audit export', 'backup list'])
    expect((await cli(words)).err()).toContain('run it as root on a host');
});
