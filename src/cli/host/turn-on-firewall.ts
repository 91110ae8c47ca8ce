/** Turns the firewall on for a host that has become a node. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { firewallScript } from '../../systemd/firewall.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { firewallUnit } from '../../systemd/service-paths.ts';

/** A container may have no right to use nftables, so a failure only goes to `report`. */
export async function turnOnFirewall(paths: HostPaths, report: (text: string) => Promise<void>): Promise<void> {
  try {
    await promisify(execFile)('sh', ['-c', firewallScript(paths, 'spare')]);
  } catch (thrown) {
    const { stderr, message } = thrown as Error & { stderr?: string };
    const seen = stderr?.trim().split('\n').at(-1) || message;
    await report(
      `warning: this host cannot close the ports of services (${seen}). Next: install nftables, and run: systemctl enable --now ${firewallUnit}`,
    );
  }
}
