/** `adopted-monitor.js` runs as root while the host has adopted units. */
import { watch } from 'node:fs';
import { hostPaths } from '../../systemd/host-paths.ts';
import { serveOnDemand } from '../../systemd/on-demand.ts';
import { createRootLog, rootClock } from '../../systemd/program-ports.ts';
import { createMonitor } from '../adopted/monitor.ts';

const host = hostPaths();
const log = createRootLog(host.nodeConfig, rootClock.wallIso);
const monitor = createMonitor(host, log);
const logError = (thrown: unknown): void => log(String(thrown));
let roundMs = 15_000;

function pollInstead(thrown: unknown): void {
  roundMs = 2_000;
  log(`cannot watch for starts and exits, polling instead: ${String(thrown)}`);
}

async function checkForever(): Promise<void> {
  for (;;) {
    await monitor.checkAll().catch(logError);
    await rootClock.sleep(roundMs);
  }
}

try {
  // systemd keeps a link there for each running unit.
  watch('/run/systemd/units', (_, file) => {
    const unit = /^invocation:(?!claudecluster)(.+\.service)$/.exec(file ?? '')?.[1];
    if (unit !== undefined) monitor.noticeChange(unit).catch(logError);
  }).on('error', pollInstead);
} catch (thrown) {
  pollInstead(thrown);
}
serveOnDemand(monitor.answer, { stay: true });
void checkForever();
