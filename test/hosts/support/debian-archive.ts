/** Lets a host install a few of Debian's packages. Hosts reach no real archive. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Host } from './host.ts';
import { cached } from './mirror-files.ts';
import { hostTree } from './tree.ts';

const run = promisify(execFile);

const index = `for deb in *.deb; do name=$(echo "$deb" | tr -d %); file=$1/$name; mv "$deb" "$file"
  dpkg-deb --field "$file"; echo "Filename: ./$name"; echo "Size: $(stat -c %s "$file")"
  echo "SHA256: $(sha256sum < "$file" | cut -d ' ' -f 1)"; echo; done > "$1/Packages"`;

/** Offers the packages with their dependencies. As on a new server, apt knows them only after its next update. */
export async function offerPackages(host: Pick<Host, 'root'>, names: string[], debian?: string): Promise<void> {
  const tree = await hostTree([], debian);
  const id = createHash('sha256').update([tree, ...names].join());
  const archive = await cached(`debian-${id.digest('hex').slice(0, 12)}`, async (dir, scratch) => {
    const apt = aptOptions(tree, scratch);
    for (const words of [
      ['update'],
      ['install', '--download-only', '--reinstall', '--no-install-recommends', ...names],
    ])
      await run('apt-get', ['-qq', ...apt, ...words]);
    await run('sh', ['-ec', index, 'sh', dir], { cwd: join(scratch, 'archives') });
  });
  await run('cp', ['-aT', archive, join(host.root, 'srv/archive')]);
  writeFileSync(join(host.root, 'etc/apt/sources.list'), 'deb [trusted=yes] file:/srv/archive ./\n');
}

/** Puts the newest versions of these packages, with Debian's security updates, into /srv/updates. */
export async function downloadUpdates(host: Pick<Host, 'root'>, names: string[], debian: string): Promise<void> {
  const tree = await hostTree([], debian);
  const id = createHash('sha256').update([tree, ...names].join());
  const updates = await cached(`updates-${id.digest('hex').slice(0, 12)}`, async (dir, scratch) => {
    const main = readFileSync(join(tree, 'etc/apt/sources.list'), 'utf8');
    const security = main.replace(/\/debian\/? (\w+)/, '/debian-security $1-security');
    writeFileSync(join(scratch, 'sources.list'), main + security);
    const apt = [...aptOptions(tree, scratch), '-o', `Dir::Etc::SourceList=${scratch}/sources.list`];
    for (const words of [['update'], ['download', ...names]])
      await run('apt-get', ['-qq', ...apt, ...words], { cwd: dir });
  });
  await run('cp', ['-aT', updates, join(host.root, 'srv/updates')]);
}

/** Lets this machine's apt work for a tree, and write only to `scratch`. */
function aptOptions(tree: string, scratch: string): string[] {
  for (const name of ['lists', 'archives']) mkdirSync(join(scratch, name, 'partial'), { recursive: true });
  const options = [`Dir=${tree}`, `Dir::State::lists=${scratch}/lists`, `Dir::Cache=${scratch}`];
  return [...options, 'APT::Sandbox::User=root', 'Debug::NoLocking=1'].flatMap((one) => ['-o', one]);
}
