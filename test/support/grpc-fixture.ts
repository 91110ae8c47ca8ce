/** A gRPC server on a free port with fake dependencies, and a CA that issues test certificates. */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Audit } from '../../src/agent/audit/audit.ts';
import { createTaskRegistry, type TaskRegistry } from '../../src/agent/node/task-registry.ts';
import { type AgentDeps, createAgentService } from '../../src/api/agent-service.ts';
import { type Ca, createCa, issueCert } from '../../src/api/ca.ts';
import type { Role } from '../../src/api/identity.ts';
import { methodRules } from '../../src/api/methods.ts';
import type { NodeRights } from '../../src/api/node-rights.ts';
import type { NodeServices } from '../../src/api/node-services.ts';
import type { Proto } from '../../src/api/proto.ts';
import { createGrpcServer, type GrpcServer, type GrpcServerDeps } from '../../src/api/server.ts';
import { type Tls, tlsFromPem } from '../../src/api/tls.ts';
import type { NodeAddressLookup } from '../../src/api/tunnel-service.ts';
import type { Control } from '../../src/cluster/control/control-api.ts';
import { endpointsOf } from '../../src/cluster/control/endpoints.ts';
import type { ServiceControl } from '../../src/deploy/service-api.ts';
import type { NodeHealth } from '../../src/ports/agent.ts';
import type { Logger } from '../../src/ports/logger.ts';
import type { InstanceReport } from '../../src/services/messages.ts';
import { auditInMemory } from './audit.ts';
import { removeDir } from './temp.ts';

export const silentLogger: Logger = {
  debug: () => {},
  info: () => {},
  warn: () => {},
  error: () => {},
  child: () => silentLogger,
};

/** The roles of every served method, by its path. */
export const methodRoles = new Map([...methodRules].map(([path, { roles }]) => [path, roles]));

/** An app-deployer gets the service shop. */
export async function tlsFor(ca: Ca, role: Role, name: string): Promise<Tls> {
  const issued = await issueCert(ca, { role, name, days: 1, services: role === 'app-deployer' ? ['shop'] : undefined });
  return tlsFromPem({ ca: ca.certPem, cert: issued.certPem, key: issued.keyPem });
}

export const health: NodeHealth = {
  nodeId: 'n1',
  service: 'claudecluster',
  incarnation: 'i1',
  healthy: true,
  reasons: [],
  release: { buildHash: 'a'.repeat(64), version: '1.0.0', gitCommit: 'abc' },
  installed: 'a'.repeat(64),
  trial: null,
  lastRollback: null,
  staged: [],
  epoch: 3,
  appliedIndex: 42,
  draining: false,
  runningTasks: 0,
  bootId: 'boot-1',
  probation: null,
  wayBack: '',
  damage: [],
  lastLookMsAgo: 0,
  hasNotificationHook: false,
  diskReserveBytes: 0,
  diskFreeBytes: 1,
  heartbeatMs: 1000,
};

/** A healthy instance that has rolled a crashing release back. */
export const fakeReport: InstanceReport = {
  state: 'healthy',
  reason: '',
  incarnation: 'i1',
  release: health.release,
  installed: health.installed,
  healthyForMs: 1500.5,
  port: 3000,
  trial: null,
  excuse: null,
  lastRollback: {
    updateId: 'd-shop-20260217150000-0a1b',
    release: 'b'.repeat(64),
    knownGood: health.installed,
    cause: 'boots',
    why: 'started 3 times',
    exitCode: 1,
    signal: null,
    logTail: ["Cannot find module 'pg'"],
    at: '2026-02-17T15:00:09.000Z',
    excuse: null,
    starts: 3,
    lastCheck: '',
  },
  staged: [health.installed],
  heldBy: null,
};

const no = (): never => {
  throw new Error('not in this test');
};

/** Refuses everything that a test does not replace. */
function fakeControl(parts: Partial<Control> = {}): Control {
  return {
    status: no,
    targets: async () => [],
    endpoints: async () => endpointsOf(await (parts.status ?? no)()),
    plan: no,
    start: no,
    watch: no,
    listUpdates: no,
    getUpdate: no,
    controlUpdate: no,
    listReleases: no,
    setQuarantine: no,
    approveNode: no,
    manageReboots: no,
    changeMembers: no,
    listNotices: no,
    changeNotices: no,
    openSession: no,
    checkCertificate: no,
    ...parts,
  };
}

/** Treats every calling node as a voter and as the leader. */
export const leading: NodeRights = {
  callers: {
    member: async () => ({ role: 'voter', approved: true }),
    now: async (nodeId) => ({ role: 'voter', approved: true, leader: nodeId }),
  },
  isInstalled: true,
};

export interface Fixture {
  ca: Ca;
  base: string;
  node: Tls;
  operator: Tls;
  tasks: TaskRegistry;
  /** Starts a server; it is stopped with the fixture. */
  serve(options?: {
    listen?: string;
    tls?: Tls;
    control?: Partial<Control>;
    services?: Partial<ServiceControl>;
    nodeServices?: Partial<NodeServices>;
    agent?: Partial<AgentDeps>;
    workers?: NonNullable<GrpcServerDeps['workers']>;
    rights?: NodeRights;
    revoked?: NonNullable<GrpcServerDeps['revoked']>;
    addressOf?: NodeAddressLookup;
    /** The methods to serve, for a server that acts as an older release. */
    proto?: Proto;
    audit?: Audit;
    isOnlyVoter?(): boolean;
    limits?: NonNullable<GrpcServerDeps['limits']>;
  }): Promise<GrpcServer>;
  close(): Promise<void>;
}

export async function createFixture(): Promise<Fixture> {
  const base = mkdtempSync(join(tmpdir(), 'grpc-'));
  const ca = await createCa('c1');
  const node = await tlsFor(ca, 'node', 'n1');
  const operator = await tlsFor(ca, 'operator', 'ann');
  const tasks = createTaskRegistry({ base, ownArgv: ['echo', 'own'], nodeId: 'n1' });
  const servers: GrpcServer[] = [];
  return {
    ca,
    base,
    node,
    operator,
    tasks,
    serve: async (options = {}) => {
      const agent = createAgentService({
        base,
        tasks,
        health: () => health,
        drain: ({ draining }) => ({ runningTasks: tasks.drain(draining) }),
        lastChanges: async () => [],
        needFetchRight: async () => {},
        serveRsync: async () => ({ exitCode: 0, stderr: '' }),
        finishPush: async () => {},
        services: {
          agent: { call: no },
          logs: no,
          diskUsage: no,
          reboot: no,
          run: no,
          build: no,
          admitMove: no,
          exists: no,
          mayFetch: no,
          serveTransfer: no,
          finishPush: no,
          ...options.nodeServices,
        },
        logger: silentLogger,
        ...options.agent,
      });
      const server = await createGrpcServer({
        listen: options.listen ?? '127.0.0.1:0',
        tls: options.tls ?? node,
        isOnlyVoter: options.isOnlyVoter ?? (() => false),
        agent,
        control: fakeControl(options.control),
        survey: async () => ({ nodes: [], services: [] }),
        services: {
          list: no,
          show: no,
          traffic: no,
          top: no,
          askMembers: no,
          create: no,
          plan: no,
          start: no,
          staging: no,
          secrets: no,
          publishedFiles: no,
          recipients: no,
          labels: no,
          label: no,
          domains: no,
          changeDomains: no,
          schedules: no,
          changeSchedule: no,
          changeMaintenance: no,
          changePasswords: no,
          envNames: no,
          shownNotes: no,
          setShownNotes: no,
          snapshots: no,
          approve: no,
          admitBuild: no,
          checkLocalBuild: no,
          finishBuild: no,
          startRehearsal: no,
          followRehearsal: no,
          ...options.services,
        },
        addressOf: options.addressOf ?? (async () => null),
        rights: options.rights ?? leading,
        ...(options.revoked ? { revoked: options.revoked } : {}),
        ...(options.workers ? { workers: options.workers } : {}),
        ...(options.proto ? { proto: options.proto } : {}),
        audit: options.audit ?? auditInMemory(),
        logger: silentLogger,
        limits: options.limits ?? {},
      });
      servers.push(server);
      return server;
    },
    close: async () => {
      await tasks.endAll({ nodeCommands: true });
      await Promise.all(servers.map((server) => server.stop(0)));
      removeDir(base);
    },
  };
}

/** Options for a plain gRPC client. It would send the IP address as the server name, which Node.js refuses. */
export const byName = { 'grpc.ssl_target_name_override': 'localhost' };
