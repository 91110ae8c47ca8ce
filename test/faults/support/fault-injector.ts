/** Injects faults into the nodes of a local cluster by signalling their processes, and undoes them. */
import { realpathSync } from 'node:fs';
import { basename } from 'node:path';
import type { DevNode as LaidOutNode } from '../../../src/cli/dev/layout.ts';
import { startSupervisor } from '../../../src/cli/dev/processes.ts';
import type { DevNode } from '../../support/dev-cluster.ts';
import { daemonOf, etcdOf, processesUsing } from '../../support/processes.ts';
import { nowMs } from '../../support/wait.ts';

export interface FaultInjector {
  /** kill -9 of daemon and etcd together; the service manager starts them again. */
  kill(nodeId: string): void;
  /** kill -9 of the etcd member alone. */
  killEtcd(nodeId: string): void;
  /** SIGSTOP of daemon and etcd together: a host that hangs. */
  freeze(nodeId: string): void;
  thaw(nodeId: string): void;
  /** Simulates a power loss: kill -9 of all the node's processes, including its service manager. */
  powerOff(...nodeIds: string[]): void;
  /** Its service manager starts again, as at boot. */
  powerOn(...nodeIds: string[]): void;
  /** Restores all nodes that are still frozen or powered off. */
  mend(): void;
  /** The `nowMs()` of this case's first fault, or null if there was none yet. */
  firstFaultMs(): number | null;
  /** Records the time of a fault that is injected elsewhere (network, disk). */
  noteFault(): void;
}

export function createFaultInjector(nodes: DevNode[]): FaultInjector {
  const frozen = new Map<string, number>();
  const off = new Set<string>();
  let firstMs: number | null = null;
  const noteFault = (): void => {
    firstMs ??= nowMs();
  };
  const nodeOf = (nodeId: string): DevNode => {
    const node = nodes.find((one) => one.nodeId === nodeId);
    if (node === undefined) throw new Error(`the cluster has no node ${nodeId}`);
    return node;
  };
  const groupOf = (nodeId: string): number => {
    const daemon = daemonOf(nodeOf(nodeId).base);
    if (daemon === undefined) throw new Error(`no daemon of ${nodeId} runs: there is nothing to break`);
    return daemon.pid; // The daemon leads its group, and its etcd is in it.
  };
  const injector: FaultInjector = {
    kill(nodeId) {
      const group = groupOf(nodeId);
      noteFault();
      signal(-group, 'SIGKILL');
    },
    killEtcd(nodeId) {
      const etcd = etcdOf(nodeOf(nodeId).base);
      if (etcd === undefined) throw new Error(`no etcd of ${nodeId} runs`);
      noteFault();
      signal(etcd.pid, 'SIGKILL');
    },
    freeze(nodeId) {
      const group = groupOf(nodeId);
      noteFault();
      frozen.set(nodeId, group);
      signal(-group, 'SIGSTOP');
    },
    thaw(nodeId) {
      const group = frozen.get(nodeId);
      frozen.delete(nodeId);
      if (group !== undefined) signal(-group, 'SIGCONT');
    },
    powerOff(...nodeIds) {
      noteFault();
      for (const nodeId of nodeIds) off.add(nodeId);
      // Repeat to catch processes that were just starting.
      for (let round = 0; round < 20; round += 1) {
        const left = nodeIds.flatMap((nodeId) => processesOf(nodeOf(nodeId).base));
        if (left.length === 0) return;
        // Stop all first: after a power cut, no process is left to notice that another one has died.
        for (const { pid } of left) signal(pid, 'SIGSTOP');
        for (const { pid } of left) signal(pid, 'SIGKILL');
      }
      throw new Error(`processes of ${nodeIds.join(', ')} cannot be killed`);
    },
    powerOn(...nodeIds) {
      for (const nodeId of nodeIds) {
        off.delete(nodeId);
        const node: LaidOutNode = { ...nodeOf(nodeId), role: 'voter', etcd: null };
        startSupervisor(node, process.execPath, process.env);
      }
    },
    mend() {
      for (const nodeId of [...frozen.keys()]) injector.thaw(nodeId);
      injector.powerOn(...off);
    },
    firstFaultMs: () => firstMs,
    noteFault,
  };
  return injector;
}

/** The node's own processes and the tasks that it runs; not the probe, which borrows a certificate of the first node. */
function processesOf(base: string): ReturnType<typeof processesUsing> {
  return processesUsing(base).filter(({ argv }) => !argv.some((word) => word.endsWith('write-probe-main.ts')));
}

/** Kills every rsync that receives into `dir`, and returns their number. */
export function killRsync(dir: string): number {
  const real = realpathSync(dir);
  const found = processesUsing(dir).filter(
    ({ argv }) => basename(argv[0] ?? '') === 'rsync' && argv.some((word) => word.startsWith(real)),
  );
  for (const { pid } of found) signal(pid, 'SIGKILL');
  return found.length;
}

function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch {
    // The process has already exited.
  }
}
