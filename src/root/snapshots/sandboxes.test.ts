import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { repoRoot } from '../../../test/support/cli.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { createDisk } from '../../base/files.ts';
import type { StepInput } from '../../services/snapshots/steps.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { servicePaths } from '../../systemd/service-paths.ts';
import { prepareSandbox } from './sandboxes.ts';

const image = { dir: '/image', spec: { image: {} } };
const directory = { dir: '/directory', spec: {} };
const snapshots = { dump: ['true'] };

it.each([
  ['dump', { spec: { ...image.spec, snapshots } }, true],
  ['dump', { spec: { snapshots } }, false],
  ['dump', image, false],
  ['unpack', {}, false],
  ['start', image, true],
  ['start', directory, false],
  ['rehearse', { running: directory, next: image }, true],
  ['rehearse', { running: image, next: directory }, true],
  ['rehearse', { running: directory, next: directory }, false],
])("a snapshot's step may create namespaces only to enter an image: %s %j", async (step, order, enters) => {
  const root = tempDir('host');
  cpSync(join(repoRoot, 'packaging/files/systemd'), join(root, 'usr/lib/systemd/system'), { recursive: true });
  const host = { paths: servicePaths(hostPaths(root), 'shop'), disk: createDisk(), systemctl: async () => '' };
  const input = { step, order, dirs: { copy: root, release: root, dumps: root } } as unknown as StepInput;
  const { unit } = await prepareSandbox(host, input, tempDir('sandbox'));
  expect(unit.join('\n').includes('RestrictNamespaces=user mnt')).toBe(enters);
});

it("a move's sender starts on a sealed host without the guard, and has no secret, no network and no right to write", async () => {
  const root = tempDir('host');
  cpSync(join(repoRoot, 'packaging/files/systemd'), join(root, 'usr/lib/systemd/system'), { recursive: true });
  const host = { paths: servicePaths(hostPaths(root), 'shop'), disk: createDisk(), systemctl: async () => '' };
  const order = { pass: 'last', to: 'n2', bootId: '', inode: '', logins: {} } as const;
  const input: StepInput<'send'> = { step: 'send', order, dirs: { state: root } };
  const { unit, dirs } = await prepareSandbox(host, input as StepInput, tempDir('sandbox'));
  const lines = unit.join('\n').split('\n');
  expect(lines.filter((line) => /^(Condition|Wants|After|\w+Credential|Bind)/.test(line))).toEqual([
    'BindReadOnlyPaths=/usr /bin /lib -/lib64',
  ]);
  expect(lines).toEqual(expect.arrayContaining(['User=ccs-%i', 'PrivateNetwork=yes', `ReadOnlyPaths=+${dirs.state}`]));
});
