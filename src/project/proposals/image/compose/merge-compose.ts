/** Merges Compose files into their services, as `docker compose config` does. It reads `.env`, but not the environment. */
import { posix } from 'node:path';
import { parseEnv } from 'node:util';
import { isRecord } from '../../../../base/strict-fields.ts';
import { visible } from '../../../manifest/field-types.ts';
import { readProjectFile } from '../../../manifest/project.ts';
import { describeIssue, sizeOf, unreadable, type Value } from '../image-statement.ts';
import { type ComposeContent, type ComposeService, composeSchema } from './compose-schema.ts';
import { InvalidCompose, parseComposeYaml } from './compose-yaml.ts';
import type { Variables } from './interpolate.ts';

export type ComposeServices = ReadonlyMap<string, ComposeService>;

/** Files can include and extend each other without an end. */
const filesMax = 100;
const servicesMax = 500;
const ancestorsMax = 20;

interface Document {
  services: ComposeServices;
  include: NonNullable<ComposeContent['include']>;
  replaced: string[][];
}

/** What the files of one Compose project share. An included project has its own `at` and `variables`. */
interface Scope {
  dir: string;
  /** The directory at which relative paths start, from `dir`. */
  at: string;
  variables: Variables;
  /** Each file that was read so far. */
  reads: string[];
  /** The files that `extends` has named so far. */
  extended: Map<string, Document | undefined>;
}

export const readVariables = (dir: string, file: string): Variables =>
  new Map(Object.entries(parseEnv(readProjectFile(dir, file))).map(([name, value = '']) => [name, value]));

function readDocuments({ dir, at, variables, reads }: Scope, file: string): Document[] {
  if (reads.push(file) > filesMax) throw new InvalidCompose(`it includes or extends more than ${filesMax} files`);
  const text = readProjectFile(dir, file);
  try {
    if (text === '' && sizeOf(dir, file) !== 0) throw new InvalidCompose(unreadable);
    const schema = composeSchema(at, variables);
    return parseComposeYaml(text).map(({ value, replaced }) => {
      const parsed = schema.safeParse(value ?? {});
      if (!parsed.success) throw new InvalidCompose(describeIssue(parsed.error));
      const services = new Map(Object.entries(parsed.data.services ?? {}));
      if (services.size > servicesMax) throw new InvalidCompose(`it has more than ${servicesMax} services`);
      return { services, include: parsed.data.include ?? [], replaced };
    });
  } catch (error) {
    if (!(error instanceof InvalidCompose) || file === reads[0]) throw error;
    throw new InvalidCompose(`${error.message} (in ${visible(file)})`);
  }
}

/** A later value of these replaces an earlier one, even if it is a list or null. */
const commandKeys = ['command', 'entrypoint', 'test'];

/** Mappings merge by key, and lists grow. `finish` removes the entries that later ones replace. */
function mergeValues(base: unknown, override: unknown): unknown {
  if (Array.isArray(base) && Array.isArray(override)) return [...base, ...override];
  if (!isRecord(base) || !isRecord(override)) return override ?? base;
  const merged = new Map(Object.entries(base));
  for (const [key, value] of Object.entries(override))
    merged.set(key, commandKeys.includes(key) ? value : mergeValues(merged.get(key), value));
  return Object.fromEntries(merged);
}

/** Returns a copy without the values to which these keys lead. An empty path removes the value itself. */
function without(value: unknown, paths: string[][]): unknown {
  if (paths.some((path) => path.length === 0)) return undefined;
  if (!isRecord(value) || paths.length === 0) return value;
  const byKey = Map.groupBy(paths, ([key]) => key);
  const entries = Object.entries(value).map(([key, child]) => {
    return [key, without(child, byKey.get(key)?.map((path) => path.slice(1)) ?? [])];
  });
  return Object.fromEntries(entries.filter(([, child]) => child !== undefined));
}

/** Applies a document's `service` to `base`. Returns undefined if the document only removes that. */
function mergeService(
  base: ComposeService | undefined,
  service: ComposeService | undefined,
  name: string,
  { replaced }: Document,
): ComposeService | undefined {
  const paths = replaced.filter(([top, one = name]) => top === 'services' && one === name).map((path) => path.slice(2));
  return mergeValues(without(base, paths), service) as ComposeService | undefined;
}

/** The paths of an extended file start at its own directory. */
function readExtended(scope: Scope, file: string): Document | undefined {
  if (!scope.extended.has(file))
    scope.extended.set(file, readDocuments({ ...scope, at: posix.dirname(file) }, file)[0]);
  return scope.extended.get(file);
}

function withAncestors(scope: Scope, document: Document, name: string, depth = 0): ComposeService | undefined {
  const service = document.services.get(name);
  if (!service?.extends) return service;
  const { extends: parent, ...own } = service;
  if (depth === ancestorsMax) throw new InvalidCompose(`${visible(name)} extends itself, or too many services`);
  const source = parent.file === undefined ? document : readExtended(scope, parent.file);
  const base = source && withAncestors(scope, source, parent.service, depth + 1);
  if (base === undefined) throw new InvalidCompose(`${visible(name)} extends a service that does not exist`);
  return mergeService(base, own, name, document);
}

function readIncluded(scope: Scope, { path: files, project_directory }: Document['include'][number]): ComposeServices {
  const at = project_directory ?? posix.dirname(files[0] ?? '.');
  const variables = new Map([...readVariables(scope.dir, posix.join(at, '.env')), ...scope.variables]);
  return mergeFiles({ ...scope, at, variables }, files);
}

/** Fills in the defaults, and lets the last mount of a path and the last value of a variable count. */
function finish({ dir, at }: Scope, service: ComposeService): ComposeService {
  const ofFiles = [...new Set(service.env_file?.map(({ path }) => path))]
    .slice(0, filesMax)
    .flatMap((file) => [...readVariables(dir, file)])
    .map(([name, text]): [string, Value] => [name, { text, origin: 'environment' }]);
  return {
    ...service,
    build: service.build && { ...service.build, context: service.build.context ?? at },
    volumes: [...new Map(service.volumes?.map((mount) => [posix.join(mount.target, '.'), mount])).values()],
    environment: { ...Object.fromEntries(ofFiles), ...service.environment },
  };
}

function mergeFiles(scope: Scope, files: string[]): ComposeServices {
  const services = new Map<string, ComposeService>();
  for (const written of files.flatMap((file) => readDocuments(scope, file))) {
    for (const [name, service] of written.include.flatMap((one) => [...readIncluded(scope, one)]))
      services.set(name, service);
    for (const name of new Set([...services.keys(), ...written.services.keys()])) {
      const merged = mergeService(services.get(name), withAncestors(scope, written, name), name, written);
      if (merged === undefined) services.delete(name);
      else services.set(name, merged);
    }
  }
  return new Map([...services].map(([name, service]) => [name, finish(scope, service)]));
}

/**
 * Returns the services of all profiles. Their paths start at `dir`. Throws InvalidCompose.
 * @param files from `dir`. A later one overrides an earlier one
 */
export function mergeCompose(dir: string, files: string[], variables: Variables): ComposeServices {
  const at = posix.dirname(files[0] ?? '.');
  return mergeFiles({ dir, at, variables, reads: [], extended: new Map() }, files);
}
