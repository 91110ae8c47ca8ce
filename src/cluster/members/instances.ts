/** The instances of services in a node's record: how they are read, how large they get, and what they prevent. */

import { z } from 'zod';
import { isBuildHash } from '../../base/build-hash.ts';
import { deployCommand, isPartName, isServiceName } from '../../base/service-names.ts';
import { shorten } from '../../base/shorten.ts';
import { ClusterError } from '../../errors.ts';
import { missingPathsMax } from '../../ports/conditions.ts';
import { dataParts } from '../../ports/rounds.ts';
import {
  crashCounting,
  type InstanceSummary,
  instanceStates,
  passwordHolders,
  reportedSpansMax,
  webProcess,
} from '../../ports/services.ts';
import { isFloor } from '../../release/floor.ts';
import { domainsMax, isDomain } from '../../release/service-spec.ts';
import { oldProcessSchema, openPortsSchema, portsSchema } from '../../services/messages/fields.ts';

type Instances = Record<string, InstanceSummary>;
type ReportedRounds = NonNullable<InstanceSummary['rounds']>;

const text = (length: number) => z.string().transform((value) => value.slice(0, length));
const adoptionSchema = z.object({
  unit: text(256),
  code: text(512).catch(''),
  user: text(64).catch(''),
  /** In doubt, only operators deploy. */
  asRoot: z.boolean().catch(true),
  original: text(64).catch(''),
  bypassed: text(400).exactOptional(),
});
/** The fields that an instance and each of its processes have. */
const healthFields = {
  state: z.enum(instanceStates).catch('unhealthy'),
  reason: text(120).optional().catch(undefined),
  restarts: z.int().min(0).max(crashCounting.max).optional().catch(undefined),
  lastCrash: text(120).optional().catch(undefined),
};
const withoutEmpty = (fields: object) => Object.fromEntries(Object.entries(fields).filter(([, one]) => one));

/** More than a manifest may have. */
const maxProcesses = 101;
const replicas = z.int().min(0).max(10_000);
const processSchema = z
  .object({
    name: z.string().refine(isPartName),
    count: replicas,
    healthy: replicas,
    singleton: z.literal(true).optional().catch(undefined),
    ...healthFields,
  })
  .transform(({ name, state, count, healthy, ...more }) => ({ name, state, count, healthy, ...withoutEmpty(more) }));
/** A name counts once, because it becomes the label of a metric. */
const processesSchema = z.array(z.unknown()).transform((all) => {
  const valid = all.slice(0, maxProcesses).flatMap((one) => processSchema.safeParse(one).data ?? []);
  return [...new Map(valid.map((one) => [one.name, one])).values()];
});

/** An invalid digest counts as one that differs, so the leader replaces or removes the site. */
const siteSchema = z
  .object({
    digest: z
      .string()
      .regex(/^[0-9a-f]{16}$/)
      .catch('invalid'),
    missing: z
      .array(z.string().refine(isDomain))
      .max(2 * domainsMax)
      .optional()
      .catch(undefined),
    expiresAt: z.iso.datetime().max(30).optional().catch(undefined),
    peer: z
      .object({ until: text(30), ca: text(16) })
      .optional()
      .catch(undefined),
    problem: text(400).optional().catch(undefined),
    fault: z
      .object({ seen: text(400), next: text(400) })
      .optional()
      .catch(undefined),
  })
  .transform(({ digest, ...more }) => ({ digest, ...withoutEmpty(more) }));

const memberSchema = z.union([
  z.object({ leader: z.boolean(), caughtUp: z.boolean(), mayStop: z.boolean().exactOptional() }),
  z.object({ problem: text(120) }),
]);

const time = z.iso.datetime().max(30);
const roundsSchema = z.object({
  revision: text(64),
  spans: z
    .array(z.object({ from: time, to: time }))
    .transform((all) => all.slice(-reportedSpansMax))
    .catch([]),
  parts: z
    .record(z.string(), z.object({ savedUntil: time.exactOptional(), everyMs: z.number().nonnegative() }))
    .transform((all) => Object.fromEntries(dataParts.flatMap((part) => (all[part] ? [[part, all[part]]] : []))))
    .catch({}),
  unchanged: z
    .object({ chain: text(200), until: time })
    .optional()
    .catch(undefined),
  problem: z
    .object({ since: time, why: text(300), next: text(300) })
    .optional()
    .catch(undefined),
});

const summarySchema = z.object({
  release: text(64),
  version: text(128).catch(''),
  ...healthFields,
  processes: processesSchema.optional().catch(undefined),
  assigned: z.tuple([z.int().nonnegative(), z.int().nonnegative()]).optional().catch(undefined),
  port: z.int().min(1).max(65_535).optional().catch(undefined),
  onTrial: z.literal(true).optional().catch(undefined),
  secrets: text(64).optional().catch(undefined),
  lastResort: z.literal(true).optional().catch(undefined),
  adopted: adoptionSchema.optional().catch(undefined),
  outageIn: text(100).optional().catch(undefined),
  localRollback: text(64).optional().catch(undefined),
  damaged: z.array(z.string().refine(isBuildHash)).max(8).optional().catch(undefined),
  damage: text(200).optional().catch(undefined),
  beside: z
    .object({ release: text(64), state: healthFields.state })
    .optional()
    .catch(undefined),
  exposed: z.literal(true).optional().catch(undefined),
  oldProcess: oldProcessSchema.optional().catch(undefined),
  openPorts: openPortsSchema.optional().catch(undefined),
  furtherPorts: portsSchema.optional().catch(undefined),
  site: siteSchema.optional().catch(undefined),
  member: memberSchema.optional().catch(undefined),
  floor: z.string().refine(isFloor).optional().catch(undefined),
  sealed: z
    .object({ move: text(64), to: text(200) })
    .optional()
    .catch(undefined),
  databasePort: z.int().min(1).max(65_535).optional().catch(undefined),
  urlAwaits: z.enum(['database', 'processes']).optional().catch(undefined),
  redisPort: z.int().min(1).max(65_535).optional().catch(undefined),
  redisUrlAwaits: z.enum(['database', 'processes']).optional().catch(undefined),
  oldPasswordHolders: z.array(z.enum(passwordHolders)).max(passwordHolders.length).optional().catch(undefined),
  rounds: roundsSchema.optional().catch(undefined),
  errors: z
    .object({
      requests: z.int().nonnegative(),
      failures: z.int().nonnegative(),
      hung: z.int().nonnegative().exactOptional(),
    })
    .optional()
    .catch(undefined),
  databaseDown: text(120).optional().catch(undefined),
  redisDown: text(120).optional().catch(undefined),
  databaseLog: text(300).optional().catch(undefined),
  writeDenied: z.literal(true).optional().catch(undefined),
  collationChanged: z.literal(true).optional().catch(undefined),
  missingData: z
    .object({
      paths: z.array(text(400)).max(missingPathsMax),
      mount: text(400).exactOptional(),
      cover: text(400).exactOptional(),
      cause: z.enum(['unmounted', 'blank']).exactOptional(),
    })
    .optional()
    .catch(undefined),
  overlayData: z.array(text(200)).max(3).optional().catch(undefined),
  dataFault: z
    .object({ kind: z.enum(['read-only', 'replaced']), path: text(400) })
    .optional()
    .catch(undefined),
  databaseOutdated: z
    .object({ kind: z.enum(['postgres', 'redis']), obstacle: text(200), next: text(400) })
    .optional()
    .catch(undefined),
  memoryKill: z
    .object({ process: text(40), why: text(120) })
    .optional()
    .catch(undefined),
} satisfies Record<keyof InstanceSummary, z.ZodType>);

/** It never fails: an invalid entry must hide neither the node nor its other instances (P11). */
export const instancesSchema = z.unknown().transform((value): Instances => {
  const instances: Instances = {};
  for (const [name, entry] of typeof value === 'object' && value !== null ? Object.entries(value) : []) {
    const { data } = summarySchema.safeParse(entry);
    if (data === undefined || !isServiceName(name)) continue;
    const { release, version, state, ...optional } = data;
    instances[name] = { release, version, state, ...withoutEmpty(optional) };
  }
  return instances;
});

/** Room for the other fields of a record. */
const otherFieldsBytes = 2_048;

const bytesOf = (value: unknown): number => Buffer.byteLength(JSON.stringify(value));

function briefRounds({ spans, problem, ...rounds }: ReportedRounds): ReportedRounds {
  const brief = problem && { problem: { ...problem, why: shorten(problem.why, 40), next: '' } };
  return { ...rounds, spans: spans.slice(-1), ...brief };
}

function withoutReasons({ reason: _, lastCrash: _why, damage: _how, ...summary }: InstanceSummary): InstanceSummary {
  const processes = summary.processes?.map(({ reason: _reason, lastCrash: _crash, ...process }) => process);
  const site = summary.site?.problem && { ...summary.site, problem: shorten(summary.site.problem, 40) };
  const rounds = summary.rounds && briefRounds(summary.rounds);
  return { ...summary, ...(processes && { processes }), ...(site && { site }), ...(rounds && { rounds }) };
}

/** The leader decides by `web` and by the singletons. The other processes are only shown. */
function withoutWorkers(summary: InstanceSummary): InstanceSummary {
  const processes = summary.processes?.filter(({ name, singleton }) => name === webProcess || singleton);
  return { ...summary, ...(processes && { processes }) };
}

/**
 * The `services` field of a record of at most `recordBytes`. If it is too large, reasons go first, then processes, then
 * instances.
 */
export function servicesField(instances: Instances, recordBytes: number): { services?: Instances } {
  if (Object.keys(instances).length === 0) return {};
  let leftBytes = recordBytes - otherFieldsBytes;
  let entries = Object.entries(instances);
  for (const reduce of [withoutReasons, withoutWorkers]) {
    const services = Object.fromEntries(entries);
    if (bytesOf(services) <= leftBytes) return { services };
    entries = entries.map(([name, summary]) => [name, reduce(summary)]);
  }
  const services: Instances = {};
  entries.sort(([, one], [, two]) => Number(one.state === 'absent') - Number(two.state === 'absent'));
  for (const [name, summary] of entries) {
    leftBytes -= bytesOf({ [name]: summary });
    if (leftBytes >= 0) services[name] = summary;
  }
  return { services };
}

/** The services that run on a node, or are about to. A sealed one cannot, and its trial only removes it. */
export function runningServices(instances: Instances = {}): string[] {
  const runs = ({ state, onTrial, sealed }: InstanceSummary): boolean =>
    sealed === undefined && (onTrial || (state !== 'absent' && state !== 'stopped'));
  return Object.entries(instances).flatMap(([name, one]) => (runs(one) ? [name] : []));
}

/**
 * Throws ClusterError 'refused' if the node runs services, because nothing would manage them after its removal.
 * @param others the nodes that could run the first service instead
 * @param adopted those of the services that run under a unit of the host
 */
export function refuseWithServices(nodeId: string, services: string[], others: string[], adopted: string[] = []): void {
  if (adopted.length > 0) {
    const commands = adopted.map((name) => `\`claudecluster services release-to-host ${name}\``).join(', ');
    throw new ClusterError('refused', `${nodeId} still runs ${services.join(', ')}`, {
      nodeId,
      wanted: 'a node without adopted services',
      next: `as root on ${nodeId}, run ${commands}; this restarts nothing`,
    });
  }
  const [first] = services;
  if (first === undefined) return;
  throw new ClusterError('refused', `${nodeId} still runs ${services.join(', ')}`, {
    nodeId,
    wanted: 'a node without running services',
    next: waysOffNode(nodeId, first, others).join('\n'),
  });
}

/** A node's record does not say which services have data, so the first way is the one that keeps any. */
function waysOffNode(nodeId: string, service: string, others: string[]): string[] {
  const [only] = others.length === 1 ? others : [];
  const retire = `\`claudecluster nodes retire ${nodeId} --to ${only ?? 'NEW'}\``;
  const remove = `or delete ${service} on all nodes, with its \`data\`: \`claudecluster services remove ${service}\``;
  if (others.length === 0)
    return [`add a server with \`claudecluster setup\`, and move everything there: ${retire}`, remove];
  return [
    `move each service with its data: \`claudecluster services move ${service} --to ${only ?? 'NODE'}\``,
    `or move all of them, and replace this server: ${retire}`,
    `or, if ${service} also runs elsewhere and has no data here, take ${nodeId} out of its \`hosts\` and run ${deployCommand(service)}`,
    remove,
  ];
}
