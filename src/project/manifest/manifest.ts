/** Parses claudecluster.yaml as people save it, and reports all of its problems at once. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { type Document, isMap, isNode, isScalar, isSeq, LineCounter, parseDocument, visit } from 'yaml';
import { isWithin } from '../../base/paths.ts';
import { isServiceName } from '../../base/service-names.ts';
import { isRecord } from '../../base/strict-fields.ts';
import { decodeText, findPasteArtifact } from '../../base/user-text.ts';
import { ClusterError } from '../../errors.ts';
import type { ImageSource } from '../../ports/images.ts';
import type { ImageDefault, ProcessSpec, ServiceSpec } from '../../ports/services.ts';
import { smokeVariable } from '../../ports/smoke.ts';
import { findNestedPath, specBytesMax } from '../../release/service-spec.ts';
import { enginesOf, fieldsFor, packagesOf, providedVariablesOf } from '../../services/databases.ts';
import { hasPort } from '../../services/spec.ts';
import { type BuildLimits, type BuildSettings, buildLimitsOf, resolveBuild } from './build-fields.ts';
import { withDomainDefaults } from './domain-defaults.ts';
import { applyEnvironment, checkEnvironment, locateProblem, serviceIn } from './environments.ts';
import { inside, type Place, type Problem, refuse, visible } from './field-types.ts';
import { checkBesideImage, unsetImageDefaults, withImagePaths } from './image-field.ts';
import { fieldsNotWithUnit, type ManifestFields, manifestFields } from './manifest-fields.ts';
import { clusterName } from './manifest-values.ts';
import { resolveParts, withInternalName } from './part-fields.ts';
import { refuseOwnPort, resolveProcesses } from './processes.ts';
import { readStart } from './project.ts';
import { resolvePublicPorts } from './public-ports-field.ts';
import { resolveOneWay, resolveQuorum } from './quorum-fields.ts';
import { resolveSite } from './site-fields.ts';

export const defaultReadyMs = 60_000;

export const manifestName = 'claudecluster.yaml';
export const manifestNames = [manifestName, 'claudecluster.yml'];
const problemsShownMax = 20;

/** A valid manifest with all defaults filled in. */
export type Manifest = Omit<ServiceSpec, 'v' | 'version'>;

/** The path of the manifest in `dir`, or null. */
export function findManifest(dir: string): string | null {
  return manifestNames.map((name) => join(dir, name)).find(existsSync) ?? null;
}

export interface Command {
  field: string;
  argv: string[];
  /** The names of the variables that the manifest sets for it. */
  variables: string[];
}

export function commandsOf(manifest: Manifest): Command[] {
  const { run, health, web, releaseCommand = [], afterCommand = [], processes = {}, schedule = {} } = manifest;
  const command = (field: string, argv: string[], own: Manifest['web'] = {}): Command => {
    const variables = Object.keys({ ...manifest.env, ...manifest.expand, ...own.env, ...own.expand });
    return { field, argv, variables };
  };
  const ofProcess = (prefix: string, one: Pick<ProcessSpec, 'run' | 'health'> & Manifest['web']): Command[] => [
    command(`${prefix}run`, one.run, one),
    command(`${prefix}health.exec`, one.health.kind === 'exec' ? one.health.argv : [], one),
  ];
  return [
    ...ofProcess('', { run: manifest.static ? [] : run, health, ...web }),
    command('releaseCommand', releaseCommand),
    command('afterCommand', afterCommand),
    ...Object.entries(manifest.quorum ?? {}).map(([name, argv]) => command(`quorum.${name}`, argv, web)),
    ...Object.entries(processes).flatMap(([name, one]) => ofProcess(`processes.${name}.`, one)),
    ...Object.entries(schedule).map(([name, one]) => command(`schedule.${name}.run`, one.run)),
  ].filter(({ argv }) => argv.length > 0);
}

/** Reads only as much as `parseManifest` needs to refuse a file that is too long. Throws errno errors. */
export const readManifestFile = (file: string): Buffer => readStart(file, 4 * specBytesMax + 8);

/** What a manifest says about the defaults of its image. Only the cluster knows whether the service is new. */
export interface ImageChoices {
  /** Its `image.defaults`. */
  takesDefaults: boolean | undefined;
  unset: ImageDefault[];
}

/** A manifest as it applies without an environment, or with one. */
export interface Variant {
  environment?: string;
  /** The environment's own fields, as typed. */
  section?: Record<string, unknown>;
  manifest: Manifest;
  /** Absent if the project is deployed as it is. */
  build?: BuildSettings;
  /** Never with `build`. The limits apply to the fetch of a reference. */
  image?: { source: ImageSource; limits: BuildLimits; choices: ImageChoices };
  /** The name of a saved cluster. */
  cluster?: string;
  /** Its fields as typed, after the merge and without `environments`. */
  written: Record<string, unknown>;
}

/** Returns the manifest without an environment. Throws like `parseVariants`. */
export const parseManifest = (content: string | Uint8Array, file = manifestName): Manifest =>
  parseVariants(content, file)[0].manifest;

/**
 * Returns the variant without an environment first. A mistake in any environment makes the file invalid, because it may
 * be a field that was indented too far. Throws ClusterError 'config'. Its `seen` has one line for each problem.
 */
export function parseVariants(content: string | Uint8Array, file = manifestName): [Variant, ...Variant[]] {
  const { value, lineOf, artifact } = parseYaml(content, file);
  const at: Place = { path: [], problems: [], inImage: isRecord(value) && 'image' in value };
  const fields = manifestFields.read(value, at) ?? {};
  const { environments: _, ...written } = isRecord(value) ? value : {};
  const plain = isRecord(value) ? toVariant(fields, written, at) : null;
  const common = new Set(at.problems.map((problem) => JSON.stringify(problem)));
  const variants = Object.entries(fields.environments ?? {}).flatMap(([environment, section]): Variant[] => {
    const place = inside(inside(at, 'environments'), environment);
    const merged = applyEnvironment(written, section, place);
    const own: Place = { path: [], problems: [], inImage: 'image' in merged };
    const result = toVariant(manifestFields.read(merged, own) ?? {}, merged, own, environment);
    for (const problem of own.problems.filter((one) => !common.has(JSON.stringify(one))))
      at.problems.push(locateProblem(problem, written, section, place));
    return result === null ? [] : [{ environment, section, ...result }];
  });
  if (plain !== null && at.problems.length === 0) return [plain, ...variants];
  const more = at.problems.length - problemsShownMax;
  const lines = at.problems
    .slice(0, problemsShownMax)
    .map((problem) => ({ ...problem, line: lineOf(problem.path) }))
    .sort((one, other) => one.line - other.line)
    .map(
      ({ line, path, actual, expected }) =>
        `line ${line}: ${visible(path.join('.')) || 'manifest'}: got ${actual}, expected ${expected}`,
    );
  throw invalid(file, [artifact, lines, more > 0 ? `and ${more} more problems` : []].flat());
}

/**
 * Returns the name of the service. Other fields may be invalid, so that a half-edited manifest delays no rollback.
 * Throws like `parseVariants` and `checkEnvironment`.
 */
export function parseServiceName(content: Uint8Array, file: string, environment: string | undefined): string {
  const { value } = parseYaml(content, file);
  const { name, environments } = isRecord(value) ? value : {};
  checkEnvironment(environment, Object.keys(isRecord(environments) ? environments : {}), file);
  return serviceIn(isServiceName(name) ? name : parseManifest(content, file).name, environment);
}

/**
 * Returns the cluster that the manifest names, or undefined. Other fields may be invalid, as for `parseServiceName`, and
 * an unknown environment has the manifest's cluster. Throws like `parseVariants`.
 */
export function parseClusterName(
  content: Uint8Array,
  file: string,
  environment: string | undefined,
): string | undefined {
  const { value } = parseYaml(content, file);
  const top = isRecord(value) ? value : {};
  const section = environment !== undefined && isRecord(top.environments) ? top.environments[environment] : undefined;
  const { cluster } = { ...top, ...(isRecord(section) ? section : {}) };
  if (cluster === undefined || cluster === null) return undefined;
  return clusterName.read(cluster, { path: [], problems: [] }) ?? parseVariants(content, file)[0].cluster;
}

const invalid = (file: string, lines: string[]): ClusterError =>
  new ClusterError('config', `${file} is invalid`, {
    seen: lines.join('\n'),
    next: 'correct it, then run `claudecluster services check`',
  });

interface ParsedYaml {
  value: unknown;
  lineOf(path: Problem['path']): number;
  /** A line about a pasted character that may explain a problem. */
  artifact: string[];
}

/** Every scalar stays text, except `null` in an environment. Throws ClusterError 'config'. */
function parseYaml(content: string | Uint8Array, file: string): ParsedYaml {
  const text = decodeText(typeof content === 'string' ? Buffer.from(content) : content).replace(/\r+\n?/g, '\n');
  if (text.length > specBytesMax || content.length > 4 * specBytesMax)
    throw invalid(file, [`got a longer file, expected at most ${specBytesMax} characters`]);
  const lineCounter = new LineCounter();
  const document = parseDocument(text, { lineCounter, schema: 'failsafe', prettyErrors: false, logLevel: 'error' });
  const artifact = [findPasteArtifact(text) ?? []].flat();
  // An unknown tag is only a warning in YAML, but it drops a part of the value.
  const syntax = [...document.errors, ...document.warnings].slice(0, 5).map(({ pos, code, message }) => {
    const { line } = lineCounter.linePos(pos[0]);
    const written = text.split('\n')[line - 1] ?? '';
    const isBareCron = /\bat: +[*@]/.test(written);
    const why = code === 'MULTIPLE_DOCS' ? 'one document' : isBareCron ? 'quote the value of `at`' : message;
    return `line ${line}: got "${visible(written)}", expected valid YAML (${visible(why, 120)})`;
  });
  if (syntax.length > 0) throw invalid(file, [...artifact, ...new Set(syntax)]);
  refuseJoinedScript(document, text, (offset, why) =>
    invalid(file, [`line ${lineCounter.linePos(offset).line}: ${why}`]),
  );
  const environments = document.get('environments', true);
  visit(isNode(environments) ? environments : null, {
    Scalar(place, node) {
      if (place === 'value' && node.type === 'PLAIN' && /^(null|~)$/i.test(String(node.value))) node.value = null;
    },
  });
  const lineOf = (path: Problem['path']): number => lineCounter.linePos(offsetOf(document, path)).line;
  try {
    // The round trip refuses an alias that contains itself.
    return { value: JSON.parse(JSON.stringify(document.toJS())), lineOf, artifact };
  } catch (thrown) {
    throw invalid(file, [
      `an alias cannot be resolved; quote a value that starts with * (${visible((thrown as Error).message, 120)})`,
    ]);
  }
}

/** Without `|`, YAML joins the lines of a value, so the second command of a script would be arguments of the first. */
function refuseJoinedScript(document: Document, text: string, errorAt: (offset: number, why: string) => Error): void {
  const environments = document.get('environments');
  for (const section of [
    document.contents,
    ...(isMap(environments) ? environments.items.map(({ value }) => value) : []),
  ])
    for (const field of ['install', 'build']) {
      const node = isMap(section) ? section.get(field, true) : undefined;
      if (!isScalar(node) || node.type !== 'PLAIN' || !node.range) continue;
      if (/[^\s&|;] *\n\s*[^\s&|;-]/.test(text.slice(node.range[0], node.range[1])))
        throw errorAt(
          node.range[0],
          `${field}: got several lines that YAML joins into one, expected \`${field}: |\` before them`,
        );
    }
}

/** Where the key or item at `path` starts, or else its nearest parent. */
function offsetOf(document: Document, path: Problem['path']): number {
  if (path.length === 0) return 0;
  const parent = document.getIn(path.slice(0, -1), true);
  const step = path.at(-1);
  const node = isMap(parent)
    ? parent.items.find(({ key }) => String(key) === step)?.key
    : isSeq(parent) && parent.items[Number(step)];
  return isNode(node) && node.range ? node.range[0] : offsetOf(document, path.slice(0, -1));
}

function toVariant(
  fields: ManifestFields,
  written: Record<string, unknown>,
  at: Place,
  environment?: string,
): Variant | null {
  const [named, writtenWithName] = withInternalName(fields, written, at);
  const manifest = toManifest(withDomainDefaults(named), writtenWithName, at, environment);
  const build = at.inImage ? undefined : resolveBuild(fields, written, at);
  if (at.inImage) checkBesideImage(fields, written, at);
  for (const problem of fields.internal && !written.domain ? at.problems : [])
    if (problem.path.join() === 'domain') Object.assign(problem, { path: ['internal'], actual: '"true"' });
  if (manifest === null) return null;
  const common = { ...(fields.cluster && { cluster: fields.cluster }), written };
  if (fields.image === undefined) return { manifest, ...(build && { build }), ...common };
  const { source, entrypoint, network, user, defaults, readOnly } = fields.image;
  const login = source.kind === 'reference' && source.login;
  const image = { ...(entrypoint && { entrypoint }), ...(login && { login }) };
  return {
    manifest: {
      ...withImagePaths(manifest),
      image,
      ...(network && { network }),
      ...(user && { imageUser: user }),
      ...(readOnly && { imageReadOnly: true }),
    },
    image: {
      source,
      limits: buildLimitsOf(fields),
      choices: { takesDefaults: defaults, unset: unsetImageDefaults(written) },
    },
    ...common,
  };
}

/** Checks the fields against each other, and adds the defaults. `value` has them as typed. */
function toManifest(
  fields: ManifestFields,
  value: Record<string, unknown>,
  at: Place,
  environment?: string,
): Manifest | null {
  const { name, port = null, env: { env = {}, expand = {} } = {} } = fields;
  const processes = resolveProcesses(fields, value, at);
  // The port that a host chooses is only for `web`, so `env` may have one for jobs, runs and workers.
  if ((fields.port ?? fields.image?.network) !== undefined) refuseOwnPort(env.PORT ?? expand.PORT, fields, at);
  if ('unit' in value) checkUnit(value, processes.health, at);
  const { drain, settle, socket, data = [], writable = [], releaseCommand, afterCommand, unit } = fields;
  const nested = findNestedPath([...data, ...writable]);
  if (nested !== undefined)
    refuse(nested, inside(at, 'writable'), 'no directory of `writable` and `data` inside another one');
  const { initialData = [] } = fields;
  for (const path of initialData.filter((one) => !data.some((dir) => isWithin(one, dir))))
    refuse(path, inside(at, 'initialData'), 'a directory of `data`, or a path inside one');
  if (fields.rehearse && !value.releaseCommand)
    refuse(value.rehearse, inside(at, 'rehearse'), '`releaseCommand` as well, which is what it rehearses');
  if (name === undefined) return null;
  const skipsPages =
    !fields.domain && (releaseCommand ?? afterCommand) && [fields.smoke, fields.errors].includes(false);
  const taken = [fields, ...Object.values(fields.processes ?? {})].flatMap((one) =>
    Object.keys({ ...one.env?.env, ...one.env?.expand }),
  );
  taken.push(...providedVariablesOf(enginesOf(fields)));
  const parts = resolveParts(fields, value, at, { environment, taken });
  const published = resolvePublicPorts(fields, value, at, processes.run.length > 0);
  const provided = [
    ...Object.keys(parts.uses ?? {}),
    ...(hasPort({ port, ...fields }) || fields.image?.network ? ['PORT'] : []),
  ];
  // The order of the keys is part of the release's hash.
  const { run, health, stopMs, limits, stopSignal, ...others } = processes;
  return {
    name,
    run,
    port,
    health,
    hosts: fields.hosts ?? { names: [], roles: [] },
    env: skipsPages ? { ...env, [smokeVariable]: 'off' } : env,
    requires: (fields.requires ?? []).filter((variable) => !provided.includes(variable)),
    readyMs: fields.ready ?? defaultReadyMs,
    soakMs: fields.soak ?? 10_000,
    stopMs,
    ...(fields.atOnce ?? { atOnce: 1 }),
    limits,
    ...(drain === undefined ? {} : { drainMs: drain }),
    ...(settle === undefined ? {} : { settleMs: settle }),
    ...(socket ? { socket } : {}),
    ...(data.length > 0 ? { data } : {}),
    ...(releaseCommand ? { releaseCommand } : {}),
    ...(afterCommand ? { afterCommand } : {}),
    ...(unit ? { unit } : {}),
    ...(Object.keys(expand).length > 0 ? { expand } : {}),
    ...(stopSignal ? { stopSignal } : {}),
    ...(writable.length > 0 ? { writable } : {}),
    ...others,
    ...resolveSchedules(fields, at),
    ...resolveDomain(fields, value, at),
    ...(fields.packages?.length ? { packages: fields.packages } : {}),
    ...(fields.watch ? { watchMs: fields.watch } : {}),
    ...(fields.snapshots?.dump || fields.snapshots?.exclude?.length ? { snapshots: fields.snapshots } : {}),
    ...resolveDatabase(fields, value, at),
    ...resolveQuorum(fields, value, at),
    ...resolveOneWay(fields, value, at),
    ...resolveSite(fields, value, at),
    ...(initialData.length > 0 && { initialData }),
    ...parts,
    ...published,
    ...(fields.rehearse !== undefined && { rehearse: fields.rehearse }),
  };
}

function resolveDomain(
  { domain, overlap, atOnce, errors, smoke, requestTimeout }: ManifestFields,
  written: Record<string, unknown>,
  at: Place,
): Pick<Manifest, 'domain' | 'overlap' | 'atOnceGiven' | 'errors' | 'smoke' | 'requestTimeoutMs'> {
  if (overlap === true && (!written.domain || 'port' in written))
    refuse(written.overlap, inside(at, 'overlap'), '`domain` and no `port`, because each release needs its own PORT');
  if (errors && !written.domain)
    refuse(written.errors, inside(at, 'errors'), '`domain` as well, because only its proxy counts requests');
  if (smoke && !written.domain)
    refuse(written.smoke, inside(at, 'smoke'), '`domain` as well; without one, use `health`');
  if (requestTimeout && !written.domain)
    refuse(
      written.requestTimeout,
      inside(at, 'requestTimeout'),
      '`domain` or `internal` as well, because only the proxy has this limit',
    );
  if (domain === undefined) return {};
  if ('unit' in written && !('port' in written))
    refuse(written.domain, inside(at, 'domain'), 'the field `port` as well, because an adopted unit chooses its own');
  return {
    domain,
    ...(overlap === false && { overlap }),
    ...(atOnce && { atOnceGiven: true as const }),
    ...(errors !== undefined && { errors }),
    ...(smoke !== undefined && { smoke }),
    ...(requestTimeout && { requestTimeoutMs: requestTimeout }),
  };
}

function resolveDatabase(
  fields: ManifestFields,
  written: Record<string, unknown>,
  at: Place,
): Pick<Manifest, 'database' | 'redis' | 'packages'> {
  const { env, processes = {}, packages = [] } = fields;
  const wanted = enginesOf(fields);
  if (wanted.length === 0) return {};
  const variables = [env, ...Object.values(processes).map((one) => one.env)];
  for (const { field, urlVariable, forSeveralHosts } of wanted) {
    if (variables.some((one) => urlVariable in { ...one?.env, ...one?.expand }))
      refuse(written[field], inside(at, field), `either this line or ${urlVariable} in \`env\`, because both set it`);
    if ('quorum' in written)
      refuse(written[field], inside(at, field), `no \`quorum\`; for several hosts, use ${forSeveralHosts}`);
  }
  return { ...fieldsFor(wanted), packages: [...new Set([...packages, ...packagesOf(wanted)])].sort() };
}

function resolveSchedules({ schedule = {}, processes = {} }: ManifestFields, place: Place): Pick<Manifest, 'schedule'> {
  const entries = Object.entries(schedule).map(([name, { at = '', timeZone, run = [], timeout, overlap }]) => {
    if (Object.hasOwn(processes, name))
      refuse(name, inside(inside(place, 'schedule'), name), 'a name that no process has');
    const timeoutMs = timeout ?? 3_600_000;
    return [name, { at, ...(timeZone && { timeZone }), run, timeoutMs, ...(overlap && { overlap }) }] as const;
  });
  return entries.length > 0 ? { schedule: Object.fromEntries(entries) } : {};
}

function checkUnit(written: Record<string, unknown>, health: Manifest['health'], at: Place): void {
  for (const [field, remedy] of Object.entries(fieldsNotWithUnit)) {
    if (!(field in written)) continue;
    const actual = 'a field that does not work with `unit`';
    at.problems.push({ path: [...at.path, field], actual, expected: `a manifest without it; ${remedy}` });
  }
  if (health.kind === 'exec')
    refuse(written.health, inside(at, 'health'), 'a path or a URL, because `exec` does not work with `unit`');
}
