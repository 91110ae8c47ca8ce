/** The host's part of a rolling reboot: it holds and drains the host, and asks root. All effects are injected. */
import { createQueue } from '../../../base/queue.ts';
import { ClusterError } from '../../../errors.ts';
import { refuseStaleEpoch } from '../../../guard/epoch.ts';
import { type RebootCommand, type RebootFacts, rebootHoldMs } from '../../../ports/reboots.ts';
import { type CommandDeps, createFences } from './commands.ts';
import { describeHolder, type Holder } from './hold.ts';

/** The promises reject with ClusterError. */
export interface RebootHost {
  /** `busy` is the work that runs without the daemon. */
  inspect(withNeed: boolean): Promise<Pick<RebootFacts, 'forbidden' | 'busy' | 'need'>>;
  /** Makes the proxies of other hosts avoid this one, and waits for open requests. Default: it has no proxy. */
  drainProxy?(): Promise<void>;
  /** The last check before a voter stops (P1). */
  quorumCheck(request: { updateId: string; epoch: number; acceptDowntime: boolean }): Promise<void>;
  request(): Promise<void>;
  /** Root has accepted a request in this boot, perhaps from an earlier daemon. */
  isRequested(): boolean;
}

export interface RebootDeps extends CommandDeps {
  /** Default: this host never reboots. */
  rebootHost?: RebootHost | undefined;
}

interface RebootParts {
  /** The deployment or update that holds the host. */
  otherHolder(): Holder | null;
  /** Lets every instance notice that the hold has begun or ended. */
  onChange(): void;
}

export interface HostReboot {
  /** Rejects with ClusterError. */
  ask(command: RebootCommand): Promise<RebootFacts>;
  holder(): Holder | null;
  /** Starts work that a reboot would interrupt. Rejects with ClusterError 'unavailable' while the host is held. */
  admit<T>(start: () => Promise<T>): Promise<T>;
}

const notInstalled = {
  seen: 'it does not run from the claudecluster package under systemd',
  next: 'reboot its machine yourself; only hosts that have the package reboot on request',
};

export function createHostReboot(deps: RebootDeps, { otherHolder, onChange }: RebootParts): HostReboot {
  const { nodeId, own, bootId, clock, rebootHost: host } = deps;
  const { fence } = createFences(deps);
  const turns = createQueue();
  let grant: { updateId: string; sinceMs: number; untilMs: number } | null = null;
  let released = { updateId: '', event: 0 };
  /** The starts that root may not have seen yet. */
  let starting = 0;
  /** Only then does `holder` ask the host, because every check of an instance calls it. */
  let mayBeRequested = host?.isRequested() === true;
  const isRequested = (): boolean => mayBeRequested && host?.isRequested() === true;

  const held = (): typeof grant => (grant !== null && (clock.nowMs() < grant.untilMs || isRequested()) ? grant : null);
  const holder = (): Holder | null =>
    held() !== null || isRequested() ? { service: 'claudecluster', updateId: grant?.updateId ?? '' } : null;
  const ownWork = (): string | undefined => {
    const other = otherHolder();
    if (other !== null) return describeHolder(other);
    if (deps.builds?.isActive()) return 'a build';
    return starting > 0 ? 'the start of a command' : undefined;
  };

  const hold = (updateId: string): void => {
    const [before, nowMs] = [held(), clock.nowMs()];
    grant = { updateId, sinceMs: before?.sinceMs ?? nowMs, untilMs: nowMs + rebootHoldMs };
    onChange();
  };

  const reboot = async ({ updateId, epoch, acceptDowntime }: RebootCommand & { does: 'reboot' }): Promise<void> => {
    await host?.quorumCheck({ updateId, epoch, acceptDowntime });
    refuseStaleEpoch(own, epoch, nodeId);
    if (held() === null || ownWork() !== undefined) return;
    hold(updateId);
    mayBeRequested = true;
    await host?.request().catch((thrown: unknown) => {
      // The shutdown may end root's program before it answers.
      if (!isRequested()) throw thrown;
    });
  };

  const run = async (command: RebootCommand): ReturnType<RebootHost['inspect']> => {
    if (host === undefined) return { forbidden: notInstalled };
    const order = command.does !== 'inspect' && command.bootId === bootId ? command : null;
    mayBeRequested ||= host.isRequested();
    if (isRequested()) return {};
    if (order?.does === 'hold') await fence(order);
    const wasStarting = starting > 0;
    const found = await host.inspect(command.does === 'inspect' && command.withNeed === true);
    mayBeRequested ||= host.isRequested();
    if (order === null || isRequested()) return found;
    refuseStaleEpoch(own, order.epoch, nodeId);
    const { updateId, event = 0 } = order;
    if (updateId === released.updateId && event < released.event) return found;
    if (order.does === 'release') released = { updateId, event };
    const isOurs = held()?.updateId === order.updateId;
    if (order.does === 'release' && isOurs) {
      grant = null;
      onChange();
    }
    if (found.forbidden || found.busy || wasStarting || ownWork() !== undefined) return found;
    if (order.does === 'hold') {
      hold(order.updateId);
      await host.drainProxy?.();
    }
    if (order.does === 'reboot' && isOurs) await reboot(order);
    return found;
  };

  return {
    holder,
    ask: (command) =>
      turns.run(async () => {
        const found = await run(command);
        const [now, busy] = [held(), found.busy ?? ownWork()];
        const ofHold = now && { held: { updateId: now.updateId, forMs: clock.nowMs() - now.sinceMs } };
        return { bootId, ...found, ...ofHold, ...(isRequested() ? { requested: true as const } : busy && { busy }) };
      }),
    async admit(start) {
      if (holder() !== null)
        throw new ClusterError('unavailable', `${nodeId} is about to reboot`, {
          nodeId,
          next: 'try again when it is back; `claudecluster updates watch` follows the reboot',
        });
      starting += 1;
      try {
        return await start();
      } finally {
        starting -= 1;
      }
    },
  };
}
