import { isPartName, partNameRule } from '../../base/service-names.ts';
import { isRecord } from '../../base/strict-fields.ts';
import { webProcess } from '../../ports/services.ts';
import type { FieldName, FieldWith } from '../../release/field-traits.ts';
import { processesMax, schedulesMax, specPatterns, specRanges } from '../../release/service-spec.ts';
import { cronProblem, timeZoneProblem } from '../../services/cron.ts';
import { buildFields } from './build-fields.ts';
import { environmentPattern, environmentRule } from './environments.ts';
import { errors, smoke } from './errors-field.ts';
import {
  described,
  entriesOf,
  type Field,
  inside,
  listOf,
  mapping,
  matching,
  orEmpty,
  refuse,
  type ValueOf,
  wholeNumber,
  yesOrNo,
} from './field-types.ts';
import { hosts } from './hosts-field.ts';
import { fieldsNotWithImage, image } from './image-field.ts';
import {
  atOnce,
  clusterName,
  command,
  data,
  domain,
  duration,
  env,
  health,
  limits,
  name,
  packages,
  stopSignal,
  unit,
  variableName,
} from './manifest-values.ts';
import { partFields } from './part-fields.ts';
import { quorumFields } from './quorum-fields.ts';
import { siteFields } from './site-fields.ts';

/** `reserved` has the names that are refused, with what was expected. */
const partName = (reserved: Record<string, string>): Field<string> => ({
  schema: { type: 'string', pattern: '^[a-z]([a-z0-9_-]{0,28}[a-z0-9])?$', not: { enum: Object.keys(reserved) } },
  read(value, at) {
    if (!isPartName(value)) return refuse(value, at, `a name of ${partNameRule}`);
    return Object.hasOwn(reserved, value) ? refuse(value, at, `another name; ${reserved[value]}`) : value;
  },
});

const watchTime = duration(specRanges.watchMs);

/** Its reader returns false for `off`. */
const watch: Field<number | false> = {
  schema: { anyOf: [watchTime.schema, { enum: ['off', 'no', 'false', false, 0, '0', '0s'] }] },
  read: (value, at) =>
    typeof value === 'string' && /^(off|no|false|0s?)$/i.test(value) ? false : watchTime.read(value, at),
};

const rehearse: Field<boolean | string[]> = {
  schema: { anyOf: [yesOrNo.schema, data.schema] },
  read(value, at) {
    if (typeof value === 'string' && /^(true|yes|on|false|no|off)$/i.test(value)) return /^(t|y|on)/i.test(value);
    const paths = data.read(value, { ...at, problems: [] });
    const expected = 'true, false, or paths such as [db/migrations], without patterns and none inside another';
    return paths?.length ? paths : refuse(value, at, expected);
  },
};

const commandSynonyms = { command: 'run', cmd: 'run' };

const processSettings = mapping(
  {
    run: described('One line or a list of arguments.', command),
    count: described('Replicas on each host. Default: 1.', wholeNumber(specRanges.count)),
    hosts: described("Selects among the service's hosts. Default: all of them.", orEmpty(hosts)),
    singleton: described('One replica runs in the whole cluster, and never two.', yesOrNo),
    env: described("Variables that add to the service's, or replace them.", env),
    health: described('A loopback URL with a port, or {exec: [bin/check]}. Default: the process runs.', health),
    limits: described("Resource limits of each replica. Default: the service's.", orEmpty(limits)),
    stop: described("Time from the first signal to SIGKILL. Default: the service's.", duration(specRanges.stopMs)),
    stopSignal: described("The signal that asks it to stop. Default: the service's.", stopSignal),
  },
  {
    synonyms: {
      ...commandSynonyms,
      replicas: 'count',
      instances: 'count',
      scale: 'count',
      quantity: 'count',
      environment: 'env',
      healthcheck: 'health',
      kill_signal: 'stopSignal',
      kill_timeout: 'stop',
      resources: 'limits',
      memory: 'limits.memory',
      cpu: 'limits.cpu',
    },
    unsupported: {
      port: 'only `web` has a port, and `port` belongs at the top level',
      at: 'a command that runs at certain times belongs in `schedule`',
    },
  },
);

export type ProcessSettings = ValueOf<typeof processSettings>;

const commandOrSettings: Field<ProcessSettings> = {
  schema: { anyOf: [command.schema, processSettings.schema] },
  read(value, at) {
    if (!isRecord(value)) {
      const run = command.read(value, at);
      return run && { run };
    }
    // The command of `web` may stand at the top level.
    if (!('run' in value) && at.path.at(-1) !== webProcess) command.read('', inside(at, 'run'));
    return processSettings.read(value, at);
  },
};

const processName = partName({
  run: 'the command of `web` belongs in `run` at the top level, or in `processes.web`',
  release: 'a command that runs once before each deployment belongs in `releaseCommand`',
});

/** Text that `problemOf` accepts, with single spaces. */
const checkedText = (pattern: RegExp, problemOf: (text: string) => string | null): Field<string> => ({
  schema: { type: 'string', minLength: 1 },
  read(value, at) {
    const text = typeof value === 'string' ? value.trim().replace(/\s+/g, ' ') : '';
    const problem = problemOf(text) ?? (pattern.test(text) ? null : 'a shorter value in ASCII');
    return problem === null ? text : refuse(value, at, problem);
  },
});

const scheduleSettings = mapping(
  {
    at: described('A cron expression in quotes, such as "0 3 * * *".', checkedText(specPatterns.cron, cronProblem)),
    timeZone: described('Such as Europe/Berlin. Default: UTC.', checkedText(specPatterns.timeZone, timeZoneProblem)),
    run: described('One line or a list of arguments.', command),
    timeout: described('The host ends a run after this time. Default: 1h.', duration(specRanges.timeoutMs)),
    overlap: described('A run may begin while the previous one runs. Default: false.', yesOrNo),
  },
  {
    required: ['at', 'run'],
    synonyms: {
      ...commandSynonyms,
      cron: 'at',
      schedule: 'at',
      every: 'at',
      when: 'at',
      tz: 'timeZone',
      concurrencyPolicy: 'overlap',
    },
    unsupported: {
      env: "a run has the service's variables; for more, write `run: env NAME=value program`",
      hosts: 'a run starts on any healthy host of the service',
    },
  },
);

const scheduleName = partName({ web: '`web` is a process', run: '`run` stands for one-off commands in logs' });

/** The fields that an environment may change. */
const settings = {
  run: described('One line or a list of arguments. $NAME is expanded. It starts in the release directory.', command),
  image: described(
    'A container image: {dockerfile: Dockerfile, port: 80}, {archive: shop.tar}, or a reference.',
    image,
  ),
  unit: described('Instead of `run`: the systemd unit of `services adopt`.', unit),
  domain: described('A name or a list of names. The hosts serve them over HTTPS.', orEmpty(domain)),
  overlap: described(
    'With `domain` and without `port`: the new release starts beside the old one. Default: true, but false with `data` or $STATE_DIRECTORY, and without `database`.',
    yesOrNo,
  ),
  port: described(
    'Passed as PORT, or forwarded to `image.port`. With `domain`, leave it out. Without `health`, a TCP connection is the health check.',
    wholeNumber(specRanges.port),
  ),
  health: described('A path on `port`, a loopback URL, {path, host, headers}, or {exec: [bin/check]}.', health),
  hosts: described(
    'Node names, roles (`role: worker`) and labels (`zone=b`). Default: all nodes; with `data`, one.',
    orEmpty(hosts),
  ),
  env: described('Variables that are not secret. Values stay as typed, except in {expand: $HOME/db}.', env),
  requires: described('Variables that each host must set.', orEmpty(listOf(variableName))),
  ready: described(
    'Time from start to healthy. After it the node rolls back. Default: 60s.',
    duration(specRanges.readyMs),
  ),
  soak: described(
    'Time that all processes must stay healthy before the commit. Default: 10s.',
    duration(specRanges.soakMs),
  ),
  errors: described(
    'With `domain`: the failed requests that roll a new release back, or `off`. All limits must be reached.',
    orEmpty(errors),
  ),
  smoke: described(
    'With `domain`: pages that a new release must answer below 400, or `off`. Default: `/` must not begin to fail.',
    orEmpty(smoke),
  ),
  requestTimeout: described(
    'With `domain` or `internal`: how long the application may send nothing for a request. Default: 5m.',
    duration(specRanges.requestTimeoutMs),
  ),
  watch: described(
    'Time after a deployment in which failed requests and crash loops still roll it back, or `off`. Default: 10m with `domain` or `internal`, otherwise off.',
    watch,
  ),
  stop: described('Time from the first signal to SIGKILL. Default: 30s.', duration(specRanges.stopMs)),
  stopSignal: described('The signal that asks the main process to stop. Default: SIGTERM.', stopSignal),
  drain: described(
    'Time out of the load balancer before the stop. Default: 5s, or 0s if nothing asks for readiness.',
    duration(specRanges.drainMs),
  ),
  settle: described(
    'Time back in rotation before the next node drains. Default: 10s, or 0s if nothing asks for readiness.',
    duration(specRanges.settleMs),
  ),
  atOnce: described(
    'Nodes that change at once: a number, or a share such as 25%. Default: 1; side by side, one and then all.',
    atOnce,
  ),
  socket: described(
    'systemd holds `port` during restarts, and passes it as descriptor 3. Requires an HTTP `health`.',
    yesOrNo,
  ),
  data: described(
    'Directories of the release that are writable and survive releases. They are not uploaded.',
    orEmpty(data),
  ),
  initialData: described(
    'Files and directories in `data` that are uploaded. A new data directory starts with them.',
    orEmpty(data),
  ),
  writable: described(
    'Directories of the release that it may change. The changes end with the release.',
    orEmpty(data),
  ),
  database: described(
    'Gives a service on one host its own PostgreSQL, and DATABASE_URL.',
    matching(/^postgres(ql)?$/, '`postgres`; an SQLite file needs only a directory in `data`'),
  ),
  redis: described('Gives a service on one host its own Redis, and REDIS_URL. Default: false.', yesOrNo),
  snapshots: described(
    'What a snapshot contains. `claudecluster snapshots setup` turns them on.',
    orEmpty(
      mapping({
        dump: described('Runs before each snapshot, and writes into a `data` directory or $STATE_DIRECTORY.', command),
        exclude: described('Paths to leave out, in a `data` directory or in $STATE_DIRECTORY.', orEmpty(data)),
      }),
    ),
  ),
  releaseCommand: described('Runs once in the cluster before the first node changes, such as a migration.', command),
  rehearse: described(
    'First runs `releaseCommand` and both releases on a copy of the data: true, or the paths that must have changed.',
    orEmpty(rehearse),
  ),
  afterCommand: described('Runs once in the cluster after all nodes are committed.', command),
  limits: described('Resource limits of each process.', orEmpty(limits)),
  processes: described(
    'Further processes by name, such as a worker: a command, or its settings.',
    orEmpty(entriesOf(processName, commandOrSettings, processesMax + 1)),
  ),
  schedule: described(
    'Commands by name that run once in the cluster at each due time.',
    orEmpty(entriesOf(scheduleName, scheduleSettings, schedulesMax)),
  ),
  ...siteFields,
  ...partFields,
  ...quorumFields,
  ...buildFields,
  packages: described('The Debian packages that the hosts need. `setup` installs them.', orEmpty(packages)),
  cluster: described('The saved cluster that commands in this directory use. Default: the selected one.', clusterName),
};

/** A field without a row in release/field-traits.ts fails here. */
settings satisfies { [Name in keyof typeof settings]: Name extends FieldName ? unknown : never };

/** In an environment no field is required, and `null` removes one. */
function asOverride(schema: object): object {
  const orNull = (one: unknown): object => ({ anyOf: [one, { type: 'null' }] });
  return JSON.parse(JSON.stringify(schema), (key, value: unknown) => {
    if (key === 'required') return undefined;
    if (key === 'properties' && isRecord(value))
      return Object.fromEntries(Object.entries(value).map(([field, one]) => [field, orNull(one)]));
    return key === 'additionalProperties' && isRecord(value) ? orNull(value) : value;
  });
}

/** Its fields are read after environments.ts has merged them over the others. */
const section: Field<Record<string, unknown>> = {
  schema: { ...asOverride(mapping(settings).schema), type: ['object', 'null'] },
  read(value, at) {
    if ((value ?? '') === '') return {};
    if (!isRecord(value)) return refuse(value, at, 'the fields that differ in this environment, such as `port: 8001`');
    const { name: given, environments, ...others } = value;
    if (given !== undefined)
      refuse(
        given,
        inside(at, 'name'),
        'no `name` here; the service is named after the environment, as in shop-staging',
      );
    if (environments !== undefined)
      refuse(environments, inside(at, 'environments'), 'this field only at the top level');
    return others;
  },
};

const environmentsMax = 64;

export const manifestFields = mapping(
  {
    name: described('The name of the service. A new name is a new service.', name),
    ...settings,
    environments: described(
      'Fields by environment. `deploy --env staging` merges them over the others, and deploys NAME-staging.',
      orEmpty(entriesOf(matching(environmentPattern, environmentRule), section, environmentsMax)),
    ),
  },
  {
    required: ['name'],
    synonyms: {
      service: 'name',
      app: 'name',
      ...commandSynonyms,
      start: 'run',
      dockerfile: 'image.dockerfile',
      entrypoint: 'image.entrypoint',
      container: 'image',
      healthcheck: 'health',
      domains: 'domain',
      hostname: 'domain',
      server_name: 'domain',
      publish: 'static',
      root: 'static',
      fallback: 'static.fallback',
      spa: 'static.fallback',
      asset_path: 'assets',
      private: 'internal',
      links: 'uses',
      depends_on: 'uses',
      path_prefix: 'routes',
      auth: 'access',
      basic_auth: 'access',
      password: 'access.password',
      allow: 'access.allow',
      gzip: 'compress',
      compression: 'compress',
      nodes: 'hosts',
      servers: 'hosts',
      environment: 'env',
      secrets: 'requires',
      timeout: 'ready',
      proxy_read_timeout: 'requestTimeout',
      response_timeout: 'requestTimeout',
      kill_signal: 'stopSignal',
      parallel: 'atOnce',
      resources: 'limits',
      memory: 'limits.memory',
      cpu: 'limits.cpu',
      role: 'hosts.role',
      labels: 'hosts.labels',
      db: 'database',
      postgres: 'database',
      addons: 'database',
      valkey: 'redis',
      queue: 'redis',
      volumes: 'data',
      linked_dirs: 'data',
      release: 'releaseCommand',
      migrate: 'releaseCommand',
      rehearsal: 'rehearse',
      seed: 'initialData',
      postdeploy: 'afterCommand',
      serial: 'atOnce',
      web: 'processes.web',
      worker: 'processes',
      cron: 'schedule',
      jobs: 'schedule',
      stages: 'environments',
      destinations: 'environments',
      staging: 'environments.staging',
      buildCommand: 'build',
      installCommand: 'install',
      installInputs: 'installFiles',
      output: 'buildOutput',
      outputDirectory: 'buildOutput',
      node: 'runtime',
      nodeVersion: 'runtime',
      apt: 'packages',
      context: 'cluster',
      errorRate: 'errors',
      smokeTest: 'smoke',
      smokeTests: 'smoke',
      monitor: 'watch',
      autoRollback: 'watch',
      auto_revert: 'watch',
      raft: 'quorum',
      members: 'hosts',
      stepDown: 'quorum.stepDown',
      irreversible: 'oneWay',
      minVersion: 'oneWay.below',
    },
    unsupported: {
      replicas: 'each node in `hosts` runs one `web`, and other `processes` have `count`',
      ...Object.fromEntries(['ssl', 'tls', 'https', 'proxy'].map((field) => [field, '`domain` is enough for HTTPS'])),
      canary: 'pass --canary or --canary-for 10m to `deploy`',
      hostPorts: 'it belongs under `image`, beside `port`; other services share the network of their host',
      maintenance: 'run `claudecluster maintenance on`',
      version: 'the version comes from --version, package.json or git',
    },
  },
);

export type ManifestFields = ValueOf<typeof manifestFields>;

/** The fields that need the package's own unit, with what replaces them for an adopted one. */
export const fieldsNotWithUnit: Record<FieldWith<{ withUnit: false }>, string> = {
  run: "the unit's ExecStart= starts the service",
  static: 'for files beside the unit, use `assets`',
  image: 'an adopted unit runs a directory',
  limits: 'set MemoryMax=, CPUQuota=, TasksMax= or LimitNOFILE= in the unit',
  socket: 'give the unit a .socket unit',
  stopSignal: 'set KillSignal= in the unit',
  writable: 'list the directory in `data`, or let the application write outside its code',
  initialData: "copy the files into the unit's directory on the host",
  processes: 'give each process a unit of its own',
  schedule: 'use a systemd timer',
  database: 'keep the database that the unit has',
  redis: 'keep the Redis that the unit has',
  rehearse: 'a unit may keep its data anywhere on the host, so no copy can be made',
  // A unit has its own path and its own Node.js, so the paths that a build writes would not hold.
  install: 'install first, and deploy the result',
  build: 'build it first, and deploy the result',
};

/** The content of contrib/claudecluster.schema.json. */
export const manifestJsonSchema = {
  $schema: 'http://json-schema.org/draft-07/schema#',
  title: 'claudecluster.yaml',
  ...manifestFields.schema,
  anyOf: ['run', 'image', 'static', 'unit', 'processes', 'schedule'].map((field) => ({ required: [field] })),
  dependencies: {
    unit: { propertyNames: { not: { enum: Object.keys(fieldsNotWithUnit) } } },
    image: { propertyNames: { not: { enum: Object.keys(fieldsNotWithImage) } } },
  },
};
