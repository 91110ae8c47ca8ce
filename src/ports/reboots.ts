/** A rolling reboot is an update whose hosts boot instead of switching (design/rollouts.md). Programs read these names. */

/** A host's hold, and with it the drain of its instances, ends this long after the last 'hold', ms. */
export const rebootHoldMs = 60_000;

interface Order {
  updateId: string;
  epoch: number;
  /** In any other boot, the host does nothing. So no repeated or delayed command reboots it twice. */
  bootId: string;
  /** The record's `lastEvent`. The host ignores a delayed command that is older than its last 'release'. Default: 0. */
  event?: number;
}

/** A host runs these one after another, and answers each with its facts afterwards. */
export type RebootCommand =
  /** `withNeed` costs a scan of its processes. */
  | { does: 'inspect'; withNeed?: true }
  /** Unless the host is busy: takes or renews its host hold, and takes all instances out of rotation. */
  | ({ does: 'hold' } & Order)
  /** Ends that, unless the reboot has been requested. */
  | ({ does: 'release' } & Order)
  /** If it is held and not busy: checks the epoch, the reservation and the quorum once more (P1), and asks root. */
  | ({ does: 'reboot'; acceptDowntime: boolean } & Order);

export interface RebootFacts {
  bootId: string;
  /** Why it never reboots on request. */
  forbidden?: { seen: string; next: string };
  /** With `withNeed`: why it needs a reboot, such as "kernel 6.12.57 is installed, and 6.12.48 runs". */
  need?: string;
  /** The work that a reboot would interrupt, such as "dpkg" or "a snapshot of shop". */
  busy?: string;
  /** `forMs` is the time for which all instances have been out of rotation without a break. */
  held?: { updateId: string; forMs: number };
  /** Root has accepted a reboot in this boot. */
  requested?: true;
}

/** Something that is unreachable while one of these hosts reboots. */
export interface Downtime {
  /**
   * 'store': the cluster has fewer than three voters. 'service': no other host has a healthy instance. 'quorum': the
   * service has fewer than three members. 'dns': no load balancer keeps its visitors from the host.
   */
  kind: 'store' | 'service' | 'quorum' | 'dns';
  /** 'claudecluster' for the store. */
  service: string;
  nodeIds: string[];
}

/** Records and schedules store what was accepted in this form. */
export const downtimeKey = ({ kind, service }: Omit<Downtime, 'nodeIds'>): string => `${kind}:${service}`;

/** One service on the host whose turn it is. */
export interface RebootInstance {
  service: string;
  /** Its parts that are healthy now: 'instance', 'web', 'database', 'proxy' and 'member'. */
  healthy: string[];
  /** The parts that the service does not have on this host. A deployment may have removed them during the reboot. */
  unused?: string[];
  drainMs: number;
  /** It has been back in rotation for less than `settle`. */
  isSettling: boolean;
  /** Another host for which that holds, as after a deployment. */
  unsettled?: { nodeId: string; settleMs: number };
  /** Why it must not stop now. With a `kind`, an operator can accept that. */
  objection?: { seen: string; kind?: Downtime['kind'] };
  /** With `quorum.stepDown`, while no other member leads. `successor` is present if this one does. */
  handOver?: { successor?: string };
}

/** What a reboot needs from the layers above it. The promises reject with ClusterError. */
export interface RebootPorts {
  ask(node: { nodeId: string; address: string }, command: RebootCommand): Promise<RebootFacts>;
  /** For the plan. `unsafe` has the quorums of three members or more that could not spare one now. */
  downtime(nodeIds: string[]): Promise<{ downtime: Downtime[]; unsafe: { nodeId: string; seen: string }[] }>;
  /** A deployment or a restore anywhere in the cluster, such as "a deployment of shop". */
  work(): Promise<string | null>;
  /** Asks the hosts afresh. @param waiting the nodes that have yet to reboot, which are the last choice as successor */
  instances(nodeId: string, waiting: string[]): Promise<RebootInstance[]>;
  /** Returns why it failed, or ''. */
  stepDown(
    node: { nodeId: string; address: string },
    service: string,
    request: { updateId: string; epoch: number; to: string },
  ): Promise<string>;
}

/** In the record of an update of the kind 'reboot'. Its tasks begin as 'staged', and 'activating' is the reboot itself. */
export interface Reboot {
  bootTimeoutMs: number;
  accepted: string[];
  /** The time of the schedule that started it, ISO 8601. */
  due?: string;
}

/** In its tasks. */
export interface RebootNotes {
  bootBefore: string;
  /** What must be healthy again, as `PART of SERVICE`. */
  healthy?: string[];
  /** The services whose `stepDown` has been tried. */
  steppedDown?: string[];
}

/** A host that is away for a planned reboot. */
export interface PlannedAbsence {
  nodeId: string;
  /** The service loses its quorum meanwhile, and the user has accepted that. */
  losesQuorum: boolean;
}
