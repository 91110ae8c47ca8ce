/** A running image follows the resolver's files of its host. Each test has its own /etc and its own network. */
import { execFile, execFileSync } from 'node:child_process';
import { mkdirSync, realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { it } from 'vitest';
import { imageRoot } from '../../src/ports/images.ts';
import { repoRoot } from '../support/cli.ts';
import { busyboxLayer, tarOf } from '../support/images.ts';
import { processesUsing } from '../support/processes.ts';
import { removeDir, tempDir } from '../support/temp.ts';

const mountPoints = 'proc/ sys/ dev/ tmp/ var/tmp/ run/ .claudecluster/state/ app/ etc/hosts etc/resolv.conf';

function createHost(): string {
  const root = realpathSync(tempDir('resolver'));
  const tree = join(root, 'release', imageRoot);
  for (const dir of [tree, join(root, 'state'), join(root, 'etc')]) mkdirSync(dir, { recursive: true });
  const input = tarOf([...busyboxLayer(), ...mountPoints.split(' ').map((path) => ({ path }))]);
  execFileSync('tar', ['-x', '-C', tree], { input });
  writeFileSync(join(root, 'etc/resolv.conf'), '# Longer than its successor\nnameserver 127.0.0.76\n');
  writeFileSync(join(root, 'etc/hosts'), '127.0.0.1 localhost\n');
  return root;
}

it.concurrent.for([
  { network: "the host's", files: 'writable' },
  { network: "the host's", files: 'read-only' },
  { network: 'own', files: 'writable' },
  { network: 'own', files: 'read-only' },
])(
  'a $files image with $network network gets a replaced resolv.conf and hosts, and reaches the new name server',
  { timeout: 120_000 },
  async ({ network, files }, { expect, onTestFinished }) => {
    const root = createHost();
    onTestFinished(() => removeDir(root));
    const isolated = ['--user', '--map-root-user', '--mount', '--net'];
    const prepare = ['sh', '-ec', 'ip link set lo up; mount --bind etc /etc; exec "$@"', 'sh'];
    const program = [process.execPath, join(repoRoot, 'test/cluster/resolver-driver.ts'), root, network, files];
    const { stdout } = await promisify(execFile)('unshare', [...isolated, ...prepare, ...program], { cwd: root });
    // The last command would list a child that the application has not started.
    expect(stdout).toBe(`nameserver 127.0.0.77\n::1 new\nNXDOMAIN\n${files}\n`);
    await expect.poll(() => processesUsing(root), { timeout: 5_000 }).toEqual([]);
  },
);
