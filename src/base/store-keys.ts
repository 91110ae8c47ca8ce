/**
 * Every key in the store; docs/internals/storage.md has the main values. A new key must not be below a prefix that
 * the previous release lists, because it parses everything that it finds there.
 */
const root = '/claudecluster';

/** The keys of a journal. Updates have theirs at the root, and the deployments of each service below its prefix. */
const journalKeys = (prefix: string) => ({
  update: `${prefix}/update`,
  /** The per-node tasks of a running update whose head has `v: 2`. A set is written all at once or node by node. */
  tasks: (id: string): string => `${prefix}/tasks/${id}/`,
  taskSet: (id: string, set: string): string => `${prefix}/tasks/${id}/${set}/`,
  task: (id: string, set: string, nodeId: string): string => `${prefix}/tasks/${id}/${set}/${nodeId}`,
  updates: `${prefix}/updates/`,
  updateRecord: (id: string): string => `${prefix}/updates/${id}`,
  events: (id: string): string => `${prefix}/events/${id}/`,
  event: (id: string, number: number): string => `${prefix}/events/${id}/${String(number).padStart(8, '0')}`,
  quarantine: `${prefix}/quarantine/`,
  quarantined: (hash: string): string => `${prefix}/quarantine/${hash}`,
});

export type JournalKeys = ReturnType<typeof journalKeys>;

export const keys = {
  root,
  ...journalKeys(root),
  cluster: `${root}/cluster`,
  leader: `${root}/leader`,
  /** Grows with every change of leader; survives the leader key. */
  epoch: `${root}/epoch`,
  /** On the node's lease, so the key disappears when the node is down. */
  nodes: `${root}/nodes/`,
  node: (nodeId: string): string => `${root}/nodes/${nodeId}`,
  /** Durable: every node that belongs to the cluster, offline or not. */
  members: `${root}/members/`,
  member: (nodeId: string): string => `${root}/members/${nodeId}`,
  /** Only operators set labels, so they are not part of a record that the node writes (P9). */
  labels: `${root}/labels/`,
  labelsOf: (nodeId: string): string => `${root}/labels/${nodeId}`,
  /** The voter hold (design/membership.md). */
  voterHold: `${root}/by-hand`,
  /** The state of a CA rotation (daemon/certificates/ca-rotation.ts). */
  cas: `${root}/cas`,
  /** The agreed protocol, which all nodes speak (P11). */
  protocol: `${root}/protocol`,
  /** Join tokens, each on its own lease (cluster/members/tokens.ts). */
  tokens: `${root}/tokens/`,
  token: (id: string): string => `${root}/tokens/${id}`,
  /**
   * Invalid tokens, kept until their original expiry. They are separate, because any key in `tokens` keeps the join
   * listener open.
   */
  endedTokens: `${root}/ended-tokens/`,
  endedToken: (id: string): string => `${root}/ended-tokens/${id}`,
  /** Users' certificates. They and the revocations are on a lease until they expire (daemon/certificates/revoke.ts). */
  certificates: `${root}/certificates/`,
  certificate: (fingerprint: string): string => `${root}/certificates/${fingerprint}`,
  /**
   * Serial numbers of a voter's etcd certificates, on a lease until they expire (daemon/certificates/etcd-revoked.ts).
   */
  etcdCertificates: (nodeId: string): string => `${root}/etcd-certificates/${nodeId}`,
  revocations: `${root}/revoked/`,
  revocation: (id: string): string => `${root}/revoked/${id}`,
  /** The last audit log lines that a node has reported (cluster/members/audit-heads.ts). */
  audit: (nodeId: string): string => `${root}/audit/${nodeId}`,
  /** The key that a probe writes continuously, and the longest write gaps that it measured (cluster/write-gaps.ts). */
  probe: (nodeId: string): string => `${root}/probe/${nodeId}`,
  writeGaps: `${root}/write-gaps/`,
  writeGap: (nodeId: string): string => `${root}/write-gaps/${nodeId}`,
  release: `${root}/release`,
  reboots: { schedule: `${root}/reboots/schedule`, last: `${root}/reboots/last` },
  /** The result of the last backup (cluster/backups.ts). */
  backup: `${root}/backup`,
  /** Notifications, their receivers and each receiver's position (cluster/notifications/). */
  notices: {
    state: `${root}/notices/state`,
    outbox: `${root}/notices/letters/`,
    notification: (number: number): string => `${root}/notices/letters/${String(number).padStart(10, '0')}`,
    /** One key per service, with the deployments and unhealthy instances that were reported. */
    services: `${root}/notices/services/`,
    receivers: `${root}/notices/receivers/`,
    receiver: (name: string): string => `${root}/notices/receivers/${name}`,
    position: (name: string): string => `${root}/notices/places/${name}`,
    pings: `${root}/notices/pings/`,
    ping: (name: string): string => `${root}/notices/pings/${name}`,
  },
  /** Each node's last evaluated probation rollback. */
  handledRollback: (nodeId: string): string => `${root}/falls/${nodeId}`,
  service: (name: string): string => `${root}/services/${name}/`,
  journalOf: (name: string): JournalKeys => journalKeys(`${root}/services/${name}`),
  /** The definitions of all services share a prefix, so that one read finds every change (P12). */
  definitions: `${root}/service-definitions/`,
  definition: (name: string): string => `${root}/service-definitions/${name}`,
  /** The hosts of each service that has singletons or processes with `hosts` (deploy/assignments/). */
  assignments: `${root}/assignments/`,
  assignmentsOf: (name: string): string => `${root}/assignments/${name}`,
  /** The recent builds of a service (deploy/builds/stored.ts). It is on a lease until the service exists. */
  builds: (name: string): string => `${root}/builds/${name}`,
  /** The id of each running deployment, and of the one that began last. */
  deployments: `${root}/deploying/`,
  deploying: (name: string): string => `${root}/deploying/${name}`,
  lastDeployment: `${root}/last-deployment`,
  /** The records of all schedules share a prefix too. Only a client reads a history (deploy/schedules/record.ts). */
  schedules: `${root}/schedules/`,
  schedulesOf: (name: string): string => `${root}/schedules/${name}/`,
  schedule: (name: string, schedule: string): string => `${root}/schedules/${name}/${schedule}`,
  scheduleHistory: (name: string, schedule: string): string => `${root}/services/${name}/runs/${schedule}/`,
  /** Each host's key and latest results (deploy/snapshots/stored.ts). */
  snapshots: `${root}/snapshots/`,
  snapshotsOf: (name: string): string => `${root}/snapshots/${name}/`,
  /** Each host's last save in each repository. It outlives the settings, the service and the node. */
  lastSavesOf: (name: string): string => `${root}/last-saves/${name}/`,
  /** The encrypted secrets of a service by revision, and the pinned public key of each host (deploy/secrets/). */
  secretSets: (name: string): string => `${root}/secrets/${name}/`,
  secretSet: (name: string, revision: string): string => `${root}/secrets/${name}/${revision}`,
  hostKey: (nodeId: string): string => `${root}/host-keys/${nodeId}`,
  /** Changes whenever a service claims a domain, so that two services cannot claim the same one at once. */
  domainClaims: `${root}/domain-claims`,
  /** One prefix has the settings, the voters' encrypted keys and all certificates (deploy/domains/certificates/). */
  domains: {
    all: `${root}/domains/`,
    settings: `${root}/domains/settings`,
    voterKeys: `${root}/domains/keys/`,
    voterKey: (name: string): string => `${root}/domains/keys/${name}`,
    certificate: (service: string, domain: string): string => `${root}/domains/certificates/${service}/${domain}`,
  },
};
