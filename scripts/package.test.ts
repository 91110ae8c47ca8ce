/** Checks the package's manual, and its dependency versions with dpkg's comparison rules. */
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../test/support/temp.ts';
import { layOutDocuments } from './lib/package-files.js';

const files = fileURLToPath(new URL('../packaging/files', import.meta.url));
const [, depends = ''] = /^Depends: (.*)$/m.exec(readFileSync(join(files, 'debian/control'), 'utf8')) ?? [];
const bounds = depends.split(', ').map((one) => {
  const [, name = '', least = '0'] = /^(\S+)(?: \(>= (\S+)\))?$/.exec(one) ?? [];
  return { name, least };
});

const isAtLeast = (version: string, least: string): boolean =>
  spawnSync('dpkg', ['--compare-versions', version, 'ge', least]).status === 0;
/** Returns the unmet dependencies on a host with these packages. */
const missing = (host: Record<string, string>): string[] =>
  bounds.filter(({ name, least }) => !isAtLeast(host[name] ?? '', least)).map(({ name }) => name);

const ubuntu2404 = {
  'etcd-server': '3.4.30-1ubuntu0.24.04.3',
  rsync: '3.2.7-1ubuntu1.2',
  systemd: '255.4-1ubuntu8',
  'libnss-systemd': '255.4-1ubuntu8',
  libc6: '2.39-0ubuntu8',
  'libstdc++6': '14-20240412-0ubuntu1',
  libatomic1: '14-20240412-0ubuntu1',
};
const debian12 = {
  'etcd-server': '3.4.23-4+b4',
  rsync: '3.2.7-1+deb12u1',
  systemd: '252.36-1~deb12u1',
  'libnss-systemd': '252.36-1~deb12u1',
  libc6: '2.36-9+deb12u10',
  'libstdc++6': '12.2.0-14+deb12u1',
  libatomic1: '12.2.0-14+deb12u1',
};

describe('the Debian package', () => {
  it.each([
    ['Ubuntu 24.04', ubuntu2404],
    ['Ubuntu 24.04 with the first fixed rsync', { ...ubuntu2404, rsync: '3.2.7-1ubuntu1.1' }],
    ['Debian 12', debian12],
    [
      'Debian 13',
      { ...debian12, 'etcd-server': '3.5.16-4', rsync: '3.4.1+ds1-5+deb13u1', systemd: '257.13-1~deb13u1' },
    ],
  ])('can be installed on %s', (_, host) => expect(missing(host)).toEqual([]));

  it.each([
    ['Ubuntu 24.04', { ...ubuntu2404, rsync: '3.2.7-1ubuntu1' }],
    ['Debian 12', { ...debian12, rsync: '3.2.7-1' }],
  ])('requires the fixed rsync on %s', (_, host) => expect(missing(host)).toEqual(['rsync']));
});

it('every link of the packaged manual leads to a packaged file and to one of its headings', async () => {
  const root = tempDir('manual');
  onTestFinished(() => removeDir(root));
  await layOutDocuments(root, 0);
  const doc = join(root, 'usr/share/doc/claudecluster');
  const read = (file: string): string => readFileSync(join(doc, file), 'utf8').replace(/^```.*?^```/gms, '');
  const anchorsOf = (file: string): string[] =>
    [...read(file).matchAll(/^#+ (.*)/gm)].map(([, title = '']) =>
      title
        .toLowerCase()
        .replace(/[^\w -]/g, '')
        .replaceAll(' ', '-'),
    );
  const pages = readdirSync(doc, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.md'));
  const links = pages.flatMap((page) => {
    const found = read(page).matchAll(
      /(?:\]\(|^\[[^\]]+\]: |(?:src|href)=")(?!https?:|mailto:)([^)"#\s]*)#?([^)"\s]*)/gm,
    );
    return [...found].map(([, path, anchor]) => ({ page, file: path ? join(dirname(page), path) : page, anchor }));
  });
  // The pages name some examples without a link.
  const named = pages.flatMap((page) =>
    [...read(page).matchAll(/`(contrib\/[\w./-]*)`/g)].map(([, file = '']) => ({ page, file, anchor: '' })),
  );
  const alerts = 'contrib/prometheus/alerts.yaml';
  const runbooks = [...read(alerts).matchAll(/doc\/claudecluster" }}\/([^#]+)#([\w-]+)/g)].map(
    ([, file = '', anchor]) => ({ page: alerts, file, anchor }),
  );
  expect(runbooks).not.toEqual([]);
  const broken = [...links, ...named, ...runbooks].filter(
    ({ file, anchor }) => !existsSync(join(doc, file)) || (anchor && !anchorsOf(file).includes(anchor)),
  );
  expect(broken).toEqual([]);
  expect(links).toContainEqual({ page: 'security.md', file: 'SECURITY.md', anchor: '' });
}, 60_000);

describe("the tarball's rsync version check", () => {
  const dir = tempDir('rsync');
  afterAll(() => removeDir(dir));
  const [judge] =
    /^rsync_is_fixed\(\) \{.*?^\}$/ms.exec(readFileSync(join(files, 'tarball/claudecluster'), 'utf8')) ?? [];

  it.each([
    ['3.4.1', '', true],
    ['3.2.7', '3.2.7-1ubuntu1.2', true],
    ['3.2.7', '3.2.7-1+deb12u2', true],
    ['3.2.7', '3.2.7-1ubuntu1', false],
    ['3.2.7', '3.2.7-1', false],
    ['3.2.7', '', false],
    ['3.3.0', '3.3.0-1', false],
  ])('%s, packaged as "%s"', (version, packaged, isFixed) => {
    writeFileSync(join(dir, 'dpkg-query'), `#!/bin/sh\necho '${packaged}'\n`, { mode: 0o755 });
    const env = { ...process.env, PATH: `${dir}:${process.env.PATH}` };
    const { status } = spawnSync('sh', ['-c', `${judge}\nrsync_is_fixed "$1"`, 'sh', version], { env });
    expect(status === 0).toBe(isFixed);
  });
});
