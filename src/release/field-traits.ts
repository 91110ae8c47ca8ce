/**
 * One row for each field of the manifest. Packing, environments, the preflights of deployments and updates, and root's
 * validation take their rules from here. A field of the manifest or a key of service.json without a row does not compile.
 */

import type { ServiceSpec } from '../ports/services.ts';

/** The protocols that added keys to format 2. Format 1 is protocol 3, and format 2 began with protocol 4. */
export const laterProtocols = [5, 6, 7, 8, 9] as const;
export type LaterProtocol = (typeof laterProtocols)[number];

interface Traits {
  /** The keys that it sets in service.json, each with the first protocol that reads it. Older nodes refuse that key. */
  since: { [Key in keyof ServiceSpec]?: 3 | 4 | LaterProtocol };
  /**
   * Whether an environment gets it. Its own mapping merges with the inherited one, but with 'as list' replaces it.
   * 'with domain' is for a field that needs `internal` or `domain`, which no environment inherits.
   */
  inherited: 'always' | 'as list' | 'with domain' | 'never';
  /** Who may deploy a release that adds, changes or removes it. */
  changedBy: 'anyone' | 'operator';
  /** Whether it works with an adopted unit. */
  withUnit: boolean;
}

export const fieldTraits = {
  name: { since: { name: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  run: { since: { run: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: false },
  unit: { since: { unit: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  port: { since: { port: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  health: { since: { health: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  hosts: { since: { hosts: 3 }, inherited: 'as list', changedBy: 'anyone', withUnit: true },
  env: {
    since: { env: 3, expand: 4, connectionVariables: 7 },
    inherited: 'always',
    changedBy: 'anyone',
    withUnit: true,
  },
  requires: { since: { requires: 3 }, inherited: 'as list', changedBy: 'anyone', withUnit: true },
  ready: { since: { readyMs: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  soak: { since: { soakMs: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  stop: { since: { stopMs: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  drain: { since: { drainMs: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  settle: { since: { settleMs: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  atOnce: { since: { atOnce: 3, atOncePercent: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  limits: { since: { limits: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: false },
  socket: { since: { socket: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: false },
  data: { since: { data: 3, dataDirectories: 4 }, inherited: 'as list', changedBy: 'anyone', withUnit: true },
  releaseCommand: { since: { releaseCommand: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  afterCommand: { since: { afterCommand: 3 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  stopSignal: { since: { stopSignal: 4 }, inherited: 'always', changedBy: 'anyone', withUnit: false },
  writable: { since: { writable: 4 }, inherited: 'as list', changedBy: 'anyone', withUnit: false },
  processes: { since: { processes: 4, web: 4 }, inherited: 'always', changedBy: 'anyone', withUnit: false },
  schedule: { since: { schedule: 4 }, inherited: 'always', changedBy: 'anyone', withUnit: false },
  domain: { since: { domain: 4, atOnceGiven: 4 }, inherited: 'never', changedBy: 'operator', withUnit: true },
  overlap: { since: { overlap: 4 }, inherited: 'with domain', changedBy: 'anyone', withUnit: true },
  errors: { since: { errors: 4 }, inherited: 'with domain', changedBy: 'anyone', withUnit: true },
  watch: { since: { watchMs: 4 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  quorum: { since: { quorum: 4 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  oneWay: { since: { oneWay: 4 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  packages: { since: { packages: 4 }, inherited: 'as list', changedBy: 'anyone', withUnit: true },
  build: { since: { built: 4, workspace: 5 }, inherited: 'always', changedBy: 'anyone', withUnit: false },
  smoke: { since: { smoke: 5 }, inherited: 'with domain', changedBy: 'anyone', withUnit: true },
  database: { since: { database: 5 }, inherited: 'always', changedBy: 'anyone', withUnit: false },
  // A pipeline could leave all data out, and retention would delete the last snapshot that has it.
  snapshots: { since: { snapshots: 5 }, inherited: 'always', changedBy: 'operator', withUnit: true },
  static: { since: { static: 5 }, inherited: 'always', changedBy: 'anyone', withUnit: false },
  assets: { since: { assets: 5 }, inherited: 'with domain', changedBy: 'anyone', withUnit: true },
  redirect: { since: { redirect: 5 }, inherited: 'never', changedBy: 'operator', withUnit: true },
  compress: { since: { compress: 5 }, inherited: 'with domain', changedBy: 'anyone', withUnit: true },
  rehearse: { since: { rehearse: 6 }, inherited: 'as list', changedBy: 'anyone', withUnit: false },
  initialData: { since: { initialData: 6 }, inherited: 'as list', changedBy: 'anyone', withUnit: false },
  redis: { since: { redis: 6 }, inherited: 'always', changedBy: 'anyone', withUnit: false },
  internal: { since: { internal: 6 }, inherited: 'always', changedBy: 'anyone', withUnit: true },
  uses: { since: { uses: 6 }, inherited: 'as list', changedBy: 'anyone', withUnit: true },
  routes: { since: { routes: 6 }, inherited: 'with domain', changedBy: 'operator', withUnit: true },
  access: { since: { access: 6, isPublic: 9 }, inherited: 'with domain', changedBy: 'operator', withUnit: true },
  publicPorts: { since: { publicPorts: 9 }, inherited: 'with domain', changedBy: 'operator', withUnit: true },
  image: { since: { image: 7, network: 8 }, inherited: 'always', changedBy: 'anyone', withUnit: false },
  install: { since: {}, inherited: 'always', changedBy: 'anyone', withUnit: false },
  installFiles: { since: {}, inherited: 'as list', changedBy: 'anyone', withUnit: true },
  buildOutput: { since: {}, inherited: 'always', changedBy: 'anyone', withUnit: true },
  buildSecrets: { since: {}, inherited: 'as list', changedBy: 'anyone', withUnit: true },
  buildTimeout: { since: {}, inherited: 'always', changedBy: 'anyone', withUnit: true },
  buildMemory: { since: {}, inherited: 'always', changedBy: 'anyone', withUnit: true },
  runtime: { since: {}, inherited: 'always', changedBy: 'anyone', withUnit: true },
  cluster: { since: {}, inherited: 'always', changedBy: 'anyone', withUnit: true },
} as const satisfies Record<string, Traits>;

type Table = typeof fieldTraits;
export type FieldName = keyof Table;
export type SpecKey = { [Field in FieldName]: keyof Table[Field]['since'] }[FieldName];
export type FieldWith<Some extends Partial<Traits>> = {
  [Field in FieldName]: Table[Field] extends Some ? Field : never;
}[FieldName];

const rows = (): [FieldName, Traits][] => Object.entries(fieldTraits) as [FieldName, Traits][];

export const fieldsWith = <Trait extends keyof Traits>(trait: Trait, value: Traits[Trait]): FieldName[] =>
  rows().flatMap(([field, traits]) => (traits[trait] === value ? field : []));

export const keysOf = (field: FieldName): SpecKey[] => Object.keys(fieldTraits[field].since) as SpecKey[];

/** A manifest or a spec. For the keys of later protocols, the leader's settings of a release will do. */
export type WithKeys = { [Key in SpecKey]?: unknown };

/** Returns the keys of a release that a node with this protocol cannot read. */
export function keysAbove(protocol: number, release: WithKeys): { field: FieldName; key: SpecKey }[] {
  return rows().flatMap(([field, { since }]) =>
    keysOf(field)
      .filter((key) => release[key] !== undefined && (since[key] ?? 0) > protocol)
      .map((key) => ({ field, key })),
  );
}

/** What messages call a key that is newer than the rest of its field. */
const partNames: { [Key in SpecKey]?: string } = {
  expand: 'expand in env',
  workspace: 'workspace',
  connectionVariables: 'CLAUDECLUSTER_DATABASE_* or CLAUDECLUSTER_REDIS_*',
  network: 'image.port',
  isPublic: 'access: public',
};

/** The same as `keysAbove`, by the names that users know. */
export const fieldsAbove = (protocol: number, release: WithKeys): string[] => [
  ...new Set(keysAbove(protocol, release).map(({ field, key }) => partNames[key] ?? field)),
];
