/** The fields of claudecluster.yaml. The parser and the JSON Schema in contrib/ both come from this table. */
import { posix } from 'node:path';
import { isPartName, isServiceName, partNameRule, serviceNameRule } from '../../base/service-names.ts';
import { isRecord } from '../../base/strict-fields.ts';
import { type HealthCheckSpec, type ServiceSpec, type StopSignal, webProcess } from '../../ports/services.ts';
import {
  dataPathsMax,
  findNestedPath,
  headersMax,
  isDataPath,
  notWithUnit,
  processesMax,
  schedulesMax,
  specPatterns,
  specRanges,
  stopSignals,
} from '../../release/service-spec.ts';
import { cronProblem, timeZoneProblem } from '../cron.ts';
import { splitCommand } from './command-line.ts';
import { environmentPattern, environmentRule } from './environments.ts';
import {
  anyText,
  described,
  entriesOf,
  type Field,
  inside,
  listOf,
  mapping,
  matching,
  orEmpty,
  quantity,
  refuse,
  type ValueOf,
  wholeNumber,
  yesOrNo,
} from './field-types.ts';
import { hosts } from './hosts-field.ts';

/** The sandbox of a service hides these directories. */
export const isInHome = (path: string): boolean => /^(\/home|\/root|\/Users|~)\//.test(posix.normalize(path));
export const homeExplained = 'services cannot read /home or /root, so nvm and pyenv there do not work';

const name: Field<string> = {
  schema: { type: 'string', pattern: '^[a-z]([a-z0-9-]{0,25}[a-z0-9])?$', not: { const: 'claudecluster' } },
  read: (value, at) => (isServiceName(value) ? value : refuse(value, at, serviceNameRule)),
};

const command: Field<string[]> = {
  schema: { type: ['string', 'array'], minLength: 1, minItems: 1, items: anyText.schema },
  read(value, at) {
    const split = typeof value === 'string' ? splitCommand(value) : { argv: Array.isArray(value) ? value : [] };
    const first: unknown = 'argv' in split ? split.argv[0] : value;
    if (typeof first === 'string' && isInHome(first))
      return refuse(value, at, `a program in the release or in /usr: ${homeExplained}`);
    if ('expected' in split) return refuse(value, at, split.expected);
    if (!first) return refuse(value, at, 'a command such as `node server.js`, or a list of arguments');
    if (
      /(?! )[\p{Zs}\p{Cf}\u2018-\u201f]/u.test(String(value).replace(/"[^"]*"|'[^']*'/g, '')) &&
      typeof value === 'string'
    ) {
      return refuse(value, at, 'normal spaces and straight quotes: type the line again');
    }
    const argv = split.argv.map((word, index) => anyText.read(word, inside(at, index)));
    return argv.every((word) => word !== undefined) ? argv : undefined;
  },
};

const execCheck = mapping(
  { exec: command },
  { required: ['exec'], synonyms: { command: 'exec', cmd: 'exec', test: 'exec' } },
);

function httpCheck(text: string): Extract<HealthCheckSpec, { kind: 'http' }> | null {
  const url = text.startsWith('/') ? `http://localhost${text}` : text;
  const parts = /^http:\/\/([\w.]+|\[::1\])(?::(\d+)|:\$PORT|:\$\{PORT\})?(\/.*)?$/.exec(url);
  const [, written = '', digits, path = '/'] = parts ?? [];
  const host = written === 'localhost' ? '127.0.0.1' : written.replace(/[[\]]/g, '');
  const port = digits === undefined ? null : Number(digits);
  if (port !== null && (port < specRanges.port[0] || port > specRanges.port[1])) return null;
  return specPatterns.loopback.test(host) && specPatterns.path.test(path) ? { kind: 'http', host, port, path } : null;
}

const healthPath = (expected: string): Field<Extract<HealthCheckSpec, { kind: 'http' }>> => ({
  schema: { type: 'string', pattern: '^(/|http://)' },
  read: (value, at) => (typeof value === 'string' && httpCheck(value)) || refuse(value, at, expected),
});

const headerValue = matching(specPatterns.headerValue, 'one line of at most 1000 ASCII characters');

const headers: Field<Record<string, string>> = {
  schema: { type: 'object', maxProperties: headersMax - 1, additionalProperties: anyText.schema },
  read(value, at) {
    if (!isRecord(value) || Object.keys(value).length >= headersMax)
      return refuse(value, at, `up to ${headersMax - 1} lines of the form \`Name: value\``);
    const expected =
      'the name of a header other than Connection, Content-Length, Transfer-Encoding, Upgrade and Expect';
    const names = Object.keys(value).filter((key) => matching(specPatterns.headerName, expected).read(key, at));
    return Object.fromEntries(names.map((key) => [key, headerValue.read(value[key], inside(at, key)) ?? '']));
  },
};

const httpRequest = mapping(
  {
    path: healthPath('a path such as /healthz, or a loopback URL such as http://127.0.0.1:9000/up'),
    host: described(
      'The Host header. The check still connects to this machine.',
      matching(/^([A-Za-z0-9_.-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\])(:\d{1,5})?$/, 'a name such as shop.example.com'),
    ),
    headers: described('Further headers. An empty value removes a default one.', orEmpty(headers)),
  },
  { required: ['path'], synonyms: { url: 'path', hostname: 'host', domain: 'host', header: 'headers' } },
);

const plainHealth = healthPath(
  'a path such as /healthz, a loopback URL such as http://127.0.0.1:9000/up, {path: /up, host: shop.example.com}, or {exec: [bin/check]}',
);

const health: Field<HealthCheckSpec> = {
  schema: { anyOf: [plainHealth.schema, httpRequest.schema, execCheck.schema] },
  read(value, at) {
    if (!isRecord(value)) return plainHealth.read(value, at);
    if (!['path', 'url', 'host', 'headers'].some((key) => key in value)) {
      const argv = execCheck.read(value, at)?.exec;
      return argv && { kind: 'exec', argv };
    }
    const { path, host, headers: given = {} } = httpRequest.read(value, at) ?? {};
    const all = [...(host === undefined ? [] : [['Host', host] as const]), ...Object.entries(given)];
    const names = all.map(([key]) => key.toLowerCase());
    const repeated = all.find((_, index) => names.indexOf(names[index] ?? '') !== index);
    if (repeated !== undefined)
      return refuse(repeated[0], inside(at, 'headers'), 'each header once, also beside `host`');
    return path && { ...path, ...(all.length > 0 && { headers: Object.fromEntries(all) }) };
  },
};

const stopSignal: Field<StopSignal> = {
  schema: { enum: stopSignals.flatMap((signal) => [signal, signal.slice(3)]) },
  read: (value, at) =>
    stopSignals.find(
      (signal) => typeof value === 'string' && signal === value.toUpperCase().replace(/^(SIG)?/, 'SIG'),
    ) ?? refuse(value, at, `one of ${stopSignals.join(', ')}`),
};

const atOnce: Field<Pick<ServiceSpec, 'atOnce' | 'atOncePercent'>> = {
  schema: { ...wholeNumber(specRanges.atOnce).schema, pattern: '^\\d+\\s*%?$' },
  read(value, at) {
    const [, digits, percent] = (typeof value === 'string' && /^(\d+)\s*(%?)$/.exec(value.trim())) || [];
    const [min, max] = percent ? specRanges.atOncePercent : specRanges.atOnce;
    const number = Number(digits);
    if (number >= min && number <= max) return percent ? { atOnce: 1, atOncePercent: number } : { atOnce: number };
    return refuse(value, at, `a whole number from ${specRanges.atOnce.join(' to ')}, or a share from 1% to 100%`);
  },
};

const dataPaths = listOf<string>({
  schema: { type: 'string', pattern: '^[\\w.@+-][\\w.@+/-]*$' },
  read(value, at) {
    const path = typeof value === 'string' ? value.replace(/^\.\/|\/$/g, '') : value;
    const expected = 'a directory inside the release, such as uploads or var/cache, with letters, digits and . _ @ + -';
    return isDataPath(path) ? path : refuse(value, at, expected);
  },
});

const data: Field<string[]> = {
  schema: dataPaths.schema,
  read(value, at) {
    const paths = dataPaths.read(value, at);
    if (paths === undefined) return undefined;
    if (paths.length > dataPathsMax) return refuse(value, at, `at most ${dataPathsMax} directories`);
    const nested = findNestedPath(paths);
    return nested === undefined ? paths : refuse(nested, at, 'only the outer directory, which includes this one');
  },
};

const unit: Field<string> = {
  schema: { type: 'string', pattern: '^\\w[\\w:.@-]*$' },
  read(value, at) {
    const name =
      typeof value === 'string' && !/\.(service|socket|timer|target)$/.test(value) ? `${value}.service` : value;
    return typeof name === 'string' && specPatterns.unit.test(name)
      ? name
      : refuse(value, at, 'the name of an adopted systemd service, such as shop.service');
  },
};

const variableName = matching(specPatterns.variable, 'a variable name such as DATABASE_URL');

const expanded = mapping({ expand: anyText }, { required: ['expand'] });

const env: Field<Required<Pick<ServiceSpec, 'env' | 'expand'>>> = {
  schema: {
    type: ['object', 'null'],
    propertyNames: variableName.schema,
    additionalProperties: { anyOf: [anyText.schema, expanded.schema] },
  },
  read(value, at) {
    const variables: { env: Record<string, string>; expand: Record<string, string> } = { env: {}, expand: {} };
    if ((value ?? '') === '') return variables;
    if (!isRecord(value)) return refuse(value, at, 'indented lines of the form `NAME: value`');
    const keys = Object.keys(value)
      .sort()
      .filter((key) => variableName.read(key, inside(at, key)));
    for (const key of keys) {
      const given = value[key];
      if (isRecord(given) && 'expand' in given)
        variables.expand[key] = expanded.read(given, inside(at, key))?.expand ?? '';
      else if (isRecord(given) && /^(staging|production|dev|development|test)$/.test(key))
        refuse(given, inside(at, key), 'the value of a variable; an environment belongs in `environments`');
      else variables.env[key] = anyText.read(given, inside(at, key)) ?? '';
    }
    return variables;
  },
};

const timeUnits = { ms: 1, 's|secs?|seconds?': 1_000, 'm|mins?|minutes?': 60_000, 'h|hours?': 3_600_000 };
const sizeUnits = Object.fromEntries([...'kmgt'].map((letter, index) => [`${letter}i?b?`, 1024 ** (index + 1)]));
function duration([min, max]: readonly [number, number]): Field<number> {
  const longest = max > 3_600_000 ? `${max / 3_600_000}h` : `${max / 60_000}m`;
  const expected = `a duration with its unit, such as 10s or 2m, from ${min / 1_000}s to ${longest}`;
  return quantity(timeUnits, [min, max], expected);
}

const limits = mapping(
  {
    memory: described(
      'Memory of a process and its children, such as 512M. K, M and G are powers of 1024.',
      quantity(sizeUnits, specRanges.memoryBytes, 'a size with its unit, such as 512M or 2G, at least 32M'),
    ),
    cpu: described(
      'Processor time. 100% is one core.',
      quantity({ '%': 1, 'cores?': 100 }, specRanges.cpuPercent, 'a share with its unit, such as 50% or 2 cores'),
    ),
    tasks: described('Processes and threads.', wholeNumber(specRanges.tasks)),
    openFiles: described('Open files of each process.', wholeNumber(specRanges.openFiles)),
  },
  {
    synonyms: {
      mem: 'memory',
      MemoryMax: 'memory',
      CPUQuota: 'cpu',
      TasksMax: 'tasks',
      pids: 'tasks',
      files: 'openFiles',
      nofile: 'openFiles',
    },
  },
);

/** `reserved` has the names that are refused, with what was expected. */
const partName = (reserved: Record<string, string>): Field<string> => ({
  schema: { type: 'string', pattern: '^[a-z]([a-z0-9_-]{0,28}[a-z0-9])?$', not: { enum: Object.keys(reserved) } },
  read(value, at) {
    if (!isPartName(value)) return refuse(value, at, `a name of ${partNameRule}`);
    return Object.hasOwn(reserved, value) ? refuse(value, at, `another name; ${reserved[value]}`) : value;
  },
});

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
  unit: described('Instead of `run`: the systemd unit of `services adopt`.', unit),
  port: described(
    'Passed as PORT. Without `health`, a TCP connection is the health check.',
    wholeNumber(specRanges.port),
  ),
  health: described('A path on `port`, a loopback URL, {path, host, headers}, or {exec: [bin/check]}.', health),
  hosts: described('Node names, roles (`role: worker`) and labels (`zone=b`). Default: all nodes.', orEmpty(hosts)),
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
  atOnce: described('Nodes out of service at once: a number, or a share such as 25%. Default: 1.', atOnce),
  socket: described(
    'systemd holds `port` during restarts, and passes it as descriptor 3. Requires an HTTP `health`.',
    yesOrNo,
  ),
  data: described(
    'Directories of the release that are writable and survive releases. They are not uploaded.',
    orEmpty(data),
  ),
  writable: described(
    'Directories of the release that it may change. The changes end with the release.',
    orEmpty(data),
  ),
  releaseCommand: described('Runs once in the cluster before the first node changes, such as a migration.', command),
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
};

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
      healthcheck: 'health',
      nodes: 'hosts',
      servers: 'hosts',
      environment: 'env',
      secrets: 'requires',
      timeout: 'ready',
      kill_signal: 'stopSignal',
      parallel: 'atOnce',
      resources: 'limits',
      memory: 'limits.memory',
      cpu: 'limits.cpu',
      role: 'hosts.role',
      labels: 'hosts.labels',
      volumes: 'data',
      linked_dirs: 'data',
      release: 'releaseCommand',
      migrate: 'releaseCommand',
      postdeploy: 'afterCommand',
      serial: 'atOnce',
      web: 'processes.web',
      worker: 'processes',
      cron: 'schedule',
      jobs: 'schedule',
      stages: 'environments',
      destinations: 'environments',
      staging: 'environments.staging',
    },
    unsupported: {
      replicas: 'each node in `hosts` runs one `web`, and other `processes` have `count`',
      canary: 'pass --canary or --canary-for 10m to `deploy`',
      version: 'the version comes from --version, package.json or git',
    },
  },
);

export type ManifestFields = ValueOf<typeof manifestFields>;

/** The content of contrib/claudecluster.schema.json. */
export const manifestJsonSchema = {
  $schema: 'http://json-schema.org/draft-07/schema#',
  title: 'claudecluster.yaml',
  ...manifestFields.schema,
  anyOf: ['run', 'unit', 'processes', 'schedule'].map((field) => ({ required: [field] })),
  dependencies: { unit: { propertyNames: { not: { enum: Object.keys(notWithUnit) } } } },
};
