/**
 * `service-overlay.js prepare|copy NAME ID` does the rare work on an overlay that is not mounted. The script
 * service-overlay calls it, and holds the lock of the service's views meanwhile.
 */
import { chownSync, existsSync } from 'node:fs';
import { asClusterError } from '../../errors.ts';
import { prepareOverlay } from '../../services/overlays/begin.ts';
import { copyImage } from '../../services/overlays/copy.ts';
import { filesOf, imageTreesOf, keyOf, readOverlay } from '../../services/overlays/store.ts';
import { hostViewsOf, overlaysInUse } from '../../services/overlays/views.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { rootClock } from '../../systemd/program-ports.ts';
import { servicePaths } from '../../systemd/service-paths.ts';

const log = (line: string): void => void process.stderr.write(`claudecluster: ${line}\n`);

async function main([verb, name = '', id = '']: string[]): Promise<void> {
  const key = keyOf(id);
  if (key === undefined) throw new Error('usage: service-overlay.js prepare|copy NAME ID');
  const { base } = servicePaths(hostPaths(), name);
  const overlay = readOverlay(base, key);
  if (verb === 'copy') return void (await copyImage(imageTreesOf(base, key.release), overlay.dir));
  // The owner of the top directory tells the script that the service's user must get the files.
  if (existsSync(filesOf(overlay))) chownSync(filesOf(overlay), 0, 0);
  prepareOverlay(base, overlay, { inUse: overlaysInUse(hostViewsOf(name)), wallIso: rootClock.wallIso(), log });
}

main(process.argv.slice(2)).catch((thrown: unknown) => {
  const { message, detail } = asClusterError(thrown);
  log([message, detail.seen, detail.next].filter(Boolean).join('; '));
  process.exitCode = 1;
});
