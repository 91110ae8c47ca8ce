/** `host-reboot.js` runs as root. It tells the daemon whether the host needs a reboot and may have one, and reboots it. */
import { uptime } from 'node:os';
import { readStat } from '../../base/boot.ts';
import { createQueue } from '../../base/queue.ts';
import { serveOnDemand } from '../../systemd/on-demand.ts';
import { systemctl } from '../../systemd/systemctl.ts';
import { answerRebootRequest } from '../reboot/requests.ts';

const tickMs = 10;
/** A container boots with its first process, long after its kernel. */
const bootedAtMs = (): number => Date.now() - uptime() * 1_000 + Number(readStat(1)?.startTime ?? 0) * tickMs;

// An answer then proves that no earlier request can still reboot the host.
const turns = createQueue();
serveOnDemand((request) => turns.run(() => answerRebootRequest({ root: '/', systemctl, bootedAtMs }, request)), {
  idleMs: 10_000,
});
