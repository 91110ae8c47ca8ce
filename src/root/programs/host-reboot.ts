/** `host-reboot.js` runs as root. It tells the daemon whether the host needs a reboot and may have one, and reboots it. */
import { startWallMs } from '../../base/boot.ts';
import { createQueue } from '../../base/queue.ts';
import { serveOnDemand } from '../../systemd/on-demand.ts';
import { systemctl } from '../../systemd/systemctl.ts';
import { answerRebootRequest } from '../reboot/requests.ts';

/** A container boots with its first process, long after its kernel. */
const bootedAtMs = (): number => startWallMs(1);

// An answer then proves that no earlier request can still reboot the host.
const turns = createQueue();
serveOnDemand((request) => turns.run(() => answerRebootRequest({ root: '/', systemctl, bootedAtMs }, request)), {
  idleMs: 10_000,
});
