/**
 * One row for each field of the manifest. Packing, environments, the preflights of deployments and updates, and root's
 * validation take their rules from here. A field of the manifest or a key of service.json without a row does not compile.
 */

import type { ServiceSpec } from '../ports/services.ts';

interface Traits {
  /** The keys that it sets in service.json. */
  keys: readonly (keyof ServiceSpec)[];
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
  name: { keys: ['name'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  run: { keys: ['run'], inherited: 'always', changedBy: 'anyone', withUnit: false },
  unit: { keys: ['unit'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  port: { keys: ['port'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  health: { keys: ['health'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  hosts: { keys: ['hosts'], inherited: 'as list', changedBy: 'anyone', withUnit: true },
  env: { keys: ['env', 'expand', 'connectionVariables'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  requires: { keys: ['requires'], inherited: 'as list', changedBy: 'anyone', withUnit: true },
  ready: { keys: ['readyMs'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  soak: { keys: ['soakMs'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  stop: { keys: ['stopMs'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  drain: { keys: ['drainMs'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  settle: { keys: ['settleMs'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  atOnce: { keys: ['atOnce', 'atOncePercent'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  limits: { keys: ['limits'], inherited: 'always', changedBy: 'anyone', withUnit: false },
  socket: { keys: ['socket'], inherited: 'always', changedBy: 'anyone', withUnit: false },
  data: { keys: ['data', 'dataDirectories'], inherited: 'as list', changedBy: 'anyone', withUnit: true },
  releaseCommand: { keys: ['releaseCommand'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  afterCommand: { keys: ['afterCommand'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  stopSignal: { keys: ['stopSignal'], inherited: 'always', changedBy: 'anyone', withUnit: false },
  writable: { keys: ['writable'], inherited: 'as list', changedBy: 'anyone', withUnit: false },
  processes: { keys: ['processes', 'web'], inherited: 'always', changedBy: 'anyone', withUnit: false },
  schedule: { keys: ['schedule'], inherited: 'always', changedBy: 'anyone', withUnit: false },
  domain: { keys: ['domain', 'atOnceGiven'], inherited: 'never', changedBy: 'operator', withUnit: true },
  overlap: { keys: ['overlap'], inherited: 'with domain', changedBy: 'anyone', withUnit: true },
  errors: { keys: ['errors'], inherited: 'with domain', changedBy: 'anyone', withUnit: true },
  watch: { keys: ['watchMs'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  quorum: { keys: ['quorum'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  oneWay: { keys: ['oneWay'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  packages: { keys: ['packages'], inherited: 'as list', changedBy: 'anyone', withUnit: true },
  build: { keys: ['built', 'workspace'], inherited: 'always', changedBy: 'anyone', withUnit: false },
  smoke: { keys: ['smoke'], inherited: 'with domain', changedBy: 'anyone', withUnit: true },
  database: { keys: ['database'], inherited: 'always', changedBy: 'anyone', withUnit: false },
  // A pipeline could leave all data out, and retention would delete the last snapshot that has it.
  snapshots: { keys: ['snapshots'], inherited: 'always', changedBy: 'operator', withUnit: true },
  static: { keys: ['static'], inherited: 'always', changedBy: 'anyone', withUnit: false },
  assets: { keys: ['assets'], inherited: 'with domain', changedBy: 'anyone', withUnit: true },
  redirect: { keys: ['redirect'], inherited: 'never', changedBy: 'operator', withUnit: true },
  compress: { keys: ['compress'], inherited: 'with domain', changedBy: 'anyone', withUnit: true },
  requestTimeout: { keys: ['requestTimeoutMs'], inherited: 'with domain', changedBy: 'anyone', withUnit: true },
  rehearse: { keys: ['rehearse'], inherited: 'as list', changedBy: 'anyone', withUnit: false },
  initialData: { keys: ['initialData'], inherited: 'as list', changedBy: 'anyone', withUnit: false },
  redis: { keys: ['redis'], inherited: 'always', changedBy: 'anyone', withUnit: false },
  internal: { keys: ['internal'], inherited: 'always', changedBy: 'anyone', withUnit: true },
  uses: { keys: ['uses'], inherited: 'as list', changedBy: 'anyone', withUnit: true },
  routes: { keys: ['routes'], inherited: 'with domain', changedBy: 'operator', withUnit: true },
  access: { keys: ['access', 'isPublic'], inherited: 'with domain', changedBy: 'operator', withUnit: true },
  publicPorts: { keys: ['publicPorts'], inherited: 'with domain', changedBy: 'operator', withUnit: true },
  image: {
    keys: ['image', 'network', 'publishedPorts', 'imageUser', 'imageDefaults', 'imageReadOnly'],
    inherited: 'always',
    changedBy: 'anyone',
    withUnit: false,
  },
  install: { keys: [], inherited: 'always', changedBy: 'anyone', withUnit: false },
  installFiles: { keys: [], inherited: 'as list', changedBy: 'anyone', withUnit: true },
  buildOutput: { keys: [], inherited: 'always', changedBy: 'anyone', withUnit: true },
  buildSecrets: { keys: [], inherited: 'as list', changedBy: 'anyone', withUnit: true },
  buildTimeout: { keys: [], inherited: 'always', changedBy: 'anyone', withUnit: true },
  buildMemory: { keys: [], inherited: 'always', changedBy: 'anyone', withUnit: true },
  runtime: { keys: [], inherited: 'always', changedBy: 'anyone', withUnit: true },
  cluster: { keys: [], inherited: 'always', changedBy: 'anyone', withUnit: true },
} as const satisfies Record<string, Traits>;

type Table = typeof fieldTraits;
export type FieldName = keyof Table;
export type SpecKey = Table[FieldName]['keys'][number];
export type FieldWith<Some extends Partial<Traits>> = {
  [Field in FieldName]: Table[Field] extends Some ? Field : never;
}[FieldName];

const rows = (): [FieldName, Traits][] => Object.entries(fieldTraits) as [FieldName, Traits][];

export const fieldsWith = <Trait extends keyof Traits>(trait: Trait, value: Traits[Trait]): FieldName[] =>
  rows().flatMap(([field, traits]) => (traits[trait] === value ? field : []));

export const keysOf = (field: FieldName): readonly SpecKey[] => fieldTraits[field].keys;

/**
 * The keys that 0.9.0 refuses, each with its name in messages. Packing, deployments and updates keep a release with one
 * of them from nodes and packages of that version.
 */
const newKeys: { [Key in SpecKey]?: string } = {
  isPublic: 'access: public',
  publicPorts: 'publicPorts',
  publishedPorts: 'publicPorts',
  imageUser: 'image.user',
  imageDefaults: 'image.defaults',
  imageReadOnly: 'image.readOnly',
  requestTimeoutMs: 'requestTimeout',
};

/** A manifest or a spec. For the new keys, the leader's settings of a release will do. */
export type WithKeys = { [Key in SpecKey]?: unknown };

export const newKeysOf = (release: WithKeys): SpecKey[] =>
  (Object.keys(newKeys) as SpecKey[]).filter((key) => release[key] !== undefined);

/** The same as `newKeysOf`, by the names that users know. */
export const newFieldsOf = (release: WithKeys): string[] => [
  ...new Set(newKeysOf(release).flatMap((key) => newKeys[key] ?? [])),
];

/** A manifest does not have these fields, so it needs a line that turns them off. */
const turnedOffBy: Record<string, string> = { 'image.defaults': '`defaults: false` under `image`' };

/** Says how a manifest gets rid of the fields of `newFieldsOf`. */
export function describeRemoval(fields: string[], manifest = 'the manifest'): string {
  const written = fields.filter((field) => !(field in turnedOffBy)).map((field) => `\`${field}\``);
  const lines = fields.flatMap((field) => turnedOffBy[field] ?? []);
  return [
    ...(written.length > 0 ? [`remove ${written.join(', ')} from ${manifest}`] : []),
    ...(lines.length > 0 ? [`write ${lines.join(' and ')} in ${manifest}`] : []),
  ].join(', ');
}
