/** Reads what fly.toml says about the project's image. */
import { z } from 'zod';
import { readProjectFile } from '../../manifest/project.ts';
import { parseToml } from '../../manifest/toml.ts';
import type { Extra } from '../propose-extras.ts';
import {
  describeIssue,
  type ImageBuild,
  listText,
  noteOnUnreadable,
  notesOnBuildArguments,
  notesOnUnread,
  pathInProject,
  type Statement,
  type Statements,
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
const flySchema = z.object({
  build: z.object({ dockerfile: z.string().optional(), 'build-target': z.string().optional(), args: keys }).optional(),
  deploy: z.object({ release_command: z.string().trim().optional() }).optional(),
  env: keys,
  processes: keys,
  mounts: oneOrMore(z.object({ destination: z.string() })),
  http_service: z.object({ internal_port: port, checks: oneOrMore(check) }).optional(),
  services: oneOrMore(
    z.object({ internal_port: port, protocol: z.string().default('tcp'), http_checks: oneOrMore(check) }),
  ),
  checks: z.record(z.string(), check).default({}),
});
type Fly = z.infer<typeof flySchema>;

function buildOf({ build }: Fly): ImageBuild | undefined {
  const dockerfile = pathInProject(build?.dockerfile?.replace(/^\//, '') || 'Dockerfile');
  return dockerfile === undefined ? undefined : { dockerfile, context: '.', target: build?.['build-target'] };
}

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
    ...Object.values(fly.checks).filter((one) => ports.length === 1 && one.port === ports[0]),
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

function statementOf(fly: Fly): Statement {
  const listener = listenerOf(fly);
  const release = releaseOf(fly);
  const notes = [...listener.notes, ...release.notes, ...notesOnBuildArguments(file, fly.build?.args ?? [])];
  if (fly.processes.length > 0)
    notes.push(
      `The proposal runs the image's own command. Copy what you need of ${listText(fly.processes)} from ${file} to \`run\` and \`processes\`.`,
    );
  return {
    file,
    build: buildOf(fly),
    ports: listener.ports,
    doubtfulPorts: [],
    healthPath: listener.healthPath,
    mounts: fly.mounts.map(({ destination }) => ({ kind: 'volume', target: destination })),
    setVariables: fly.env,
    requiredVariables: [],
    extras: release.extras,
    notes,
  };
}

export function readFlyFile(dir: string): Statements {
  const text = readProjectFile(dir, file);
  if (text === '') return { statements: [], notes: notesOnUnread(dir, file) };
  const table = parseToml(text);
  if (table === null) return { statements: [], notes: [noteOnUnreadable(file, 'it is not valid TOML')] };
  const parsed = flySchema.safeParse(table);
  if (!parsed.success) return { statements: [], notes: [noteOnUnreadable(file, describeIssue(parsed.error))] };
  return { statements: [statementOf(parsed.data)], notes: [] };
}
