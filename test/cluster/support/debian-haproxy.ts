/** Runs the HAProxy of another Debian on this machine, from the tree of the test hosts. It needs root. */
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { proxyPackages } from '../../hosts/support/domains.ts';
import { hostTree } from '../../hosts/support/tree.ts';
import { tempDir } from '../../support/temp.ts';

/** Returns the path of the program. A second call with that path replaces it, as apt would. */
export async function installHaproxy(debian: string, path = join(tempDir('haproxy'), 'haproxy')): Promise<string> {
  const tree = await hostTree(proxyPackages, debian);
  const triplet = readdirSync(join(tree, 'usr/lib')).find((name) => name.endsWith('-linux-gnu')) ?? '';
  const libraries = join(tree, 'usr/lib', triplet);
  const loader = readdirSync(libraries).find((name) => name.startsWith('ld-linux')) ?? '';
  // A reload executes the first argument again.
  const command = `${libraries}/${loader} --library-path ${libraries} --argv0 ${path} ${tree}/usr/sbin/haproxy`;
  writeFileSync(path, `#!/bin/sh\nexec ${command} "$@"\n`, { mode: 0o755 });
  return path;
}
