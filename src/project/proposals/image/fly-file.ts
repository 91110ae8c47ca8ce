/** Reads what fly.toml says about the project's image. */
import { z } from 'zod';
import { readProjectFile } from '../../manifest/project.ts';
import { parseToml, type Table } from '../../manifest/toml.ts';
import type { Extra } from '../propose-extras.ts';
import {
  describeIssue,
  type ImageBuild,
  leaveOutFile,
  listText,
  notesOnBuildArguments,
  notesOnLeftOut,
  pathInProject,
  type Statement,
  type Statements,
  sizeOf,
  unreadable,
} from './image-statement.ts';

const file = 'fly.toml';

/** Fly accepts a table wherever it accepts a list of tables. */
const oneOrMore = <Item extends z.ZodType>(item: Item) => z.preprocess((value) => [value ?? []].flat(), z.array(item));
const keys = z.union([z.record(z.string(), z.unknown()).transform(Object.keys), z.tuple([])]).default([]);
const port = z.coerce.number().int().min(1).max(65_535).optional();
const check = z.object({
  path: z.string().optional(),
  method: z.string().default('get'),
  protocol: z.string().default('http'),
  port,
  headers: keys,
});
const text = z.string().optional();
/** A number counts seconds. */
const timeout = z.union([z.string(), z.number().transform((seconds) => `${seconds}s`)]).optional();
const mounts = oneOrMore(z.object({ destination: z.string() }));
const flySchema = z.object({
  build: z
    .object({ dockerfile: text, 'build-target': text, build_target: text, ignorefile: text, args: keys })
    .optional(),
  deploy: z.object({ release_command: z.string().trim().optional() }).optional(),
  env: oneOrMore(z.record(z.string(), z.coerce.string())),
  kill_signal: text,
  kill_timeout: timeout,
  experimental: z.object({ kill_timeout: timeout }).optional(),
  processes: keys,
  mount: mounts,
  mounts,
  http_service: z.object({ internal_port: port, checks: oneOrMore(check) }).optional(),
  services: oneOrMore(
    z.object({
      internal_port: port,
      protocol: z.string().default('tcp'),
      http_checks: oneOrMore(check),
      ports: oneOrMore(z.unknown()),
    }),
  ),
  checks: z.union([z.array(check), z.record(z.string(), check).transform((all) => Object.values(all))]).default([]),
});
type Fly = z.infer<typeof flySchema>;

function buildOf({ build }: Fly): ImageBuild | undefined {
  const dockerfile = pathInProject(build?.dockerfile?.replace(/^\//, '') || 'Dockerfile');
  const target = build?.build_target ?? build?.['build-target'];
  return dockerfile === undefined ? undefined : { dockerfile, context: '.', target };
}

/** Settings that change how the image runs, with what replaces each. A command may have a secret. */
const keysLeftOut: Record<string, string> = {
  'experimental.cmd': 'write it as `run`',
  'experimental.entrypoint': 'write it as `entrypoint` under `image`',
  'experimental.exec': 'write it as `run`, and `entrypoint: []` under `image`',
  'experimental.machine_config': 'write its commands as `run` and `processes`',
  machine_config: 'write its commands as `run` and `processes`',
  files: 'copy them into the image, or let the start script write them from secrets',
};

/** Fly's proxy passes nothing to a service without `ports`. */
const publicPortsOf = ({ http_service, services }: Fly): number[] =>
  [http_service, ...services.filter(({ ports }) => ports.length > 0)].flatMap((one) => one?.internal_port ?? []);

/** A further header may have a secret, and the check would fail without it. */
const isPlainRequest = ({ method, protocol, headers }: z.infer<typeof check>): boolean =>
  /^(get|head)$/i.test(method) &&
  protocol === 'http' &&
  headers.every((name) => /^(host|x-forwarded-proto)$/i.test(name));

function listenerOf(fly: Fly): Pick<Statement, 'ports' | 'healthPath' | 'notes'> {
  const services = fly.services.filter(({ protocol }) => protocol === 'tcp');
  const main = fly.http_service?.internal_port;
  const ports = main === undefined ? services.flatMap((one) => one.internal_port ?? []) : [main];
  const ofPort = services.filter((one) => ports.length === 1 && one.internal_port === ports[0]);
  const checks = [
    ...(fly.http_service?.checks ?? []),
    ...ofPort.flatMap((one) => one.http_checks),
    ...fly.checks.filter((one) => ports.length === 1 && one.port === ports[0]),
  ].filter(({ path }) => path !== undefined);
  const healthPath = checks.find(isPlainRequest)?.path?.replace(/^\/?/, '/');
  const note = `The check in ${file} needs more than a plain GET, so the proposal leaves it out. Write it as \`health\`.`;
  return { ports, healthPath, notes: checks.length > 0 && healthPath === undefined ? [note] : [] };
}

function releaseOf({ deploy }: Fly): Pick<Statement, 'extras' | 'notes'> {
  const value = deploy?.release_command;
  if (!value) return { extras: [], notes: [] };
  if (/(^|[\s"';&(])[A-Za-z_]\w*=/.test(value)) {
    const note = `The release_command of ${file} sets a variable, so the proposal leaves it out. Write it as \`releaseCommand\`, and the variable in \`env\` or as a secret.`;
    return { extras: [], notes: [note] };
  }
  const reason = `${file} has a release command.`;
  const extra: Extra = { name: 'releaseCommand', value, reason, purpose: 'run that before each release' };
  return { extras: [extra], notes: [] };
}

function statementOf(fly: Fly, written: Table): Statement {
  const listener = listenerOf(fly);
  const release = releaseOf(fly);
  const notes = [...listener.notes, ...release.notes, ...notesOnBuildArguments(file, fly.build?.args ?? [])];
  notes.push(...notesOnLeftOut(file, written, keysLeftOut));
  const variables = fly.env.flatMap((table) => Object.entries(table));
  if (fly.processes.length > 0)
    notes.push(
      `The proposal runs the image's own command. Copy what you need of ${listText(fly.processes)} from ${file} to \`run\` and \`processes\`.`,
    );
  return {
    file,
    build: buildOf(fly),
    ignoreFile: fly.build?.ignorefile ? pathInProject(fly.build.ignorefile.replace(/^\//, '')) : undefined,
    ports: listener.ports,
    doubtfulPorts: [],
    publicPorts: publicPortsOf(fly),
    healthPath: listener.healthPath,
    mounts: [...fly.mount, ...fly.mounts].map(({ destination }) => ({ kind: 'volume', target: destination })),
    variables: Object.fromEntries(variables.map(([name, text]) => [name, { text, origin: 'literal' }])),
    neighbours: [],
    stop: { signal: fly.kill_signal, timeout: fly.kill_timeout ?? fly.experimental?.kill_timeout },
    extras: release.extras,
    notes,
  };
}

export function readFlyFile(dir: string): Statements {
  const source = readProjectFile(dir, file);
  if (source === '') return sizeOf(dir, file) ? leaveOutFile(file, unreadable) : { statements: [], notes: [] };
  const table = parseToml(source);
  if (table === null) return leaveOutFile(file, 'it is not valid TOML');
  const parsed = flySchema.safeParse(table);
  if (!parsed.success) return leaveOutFile(file, describeIssue(parsed.error));
  return { statements: [statementOf(parsed.data, table)], notes: [] };
}
