/** Parses claudecluster.yaml as people save it, and reports all of its problems at once. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { type Document, isMap, isNode, isSeq, LineCounter, parseDocument } from 'yaml';
import { isRecord } from '../../base/strict-fields.ts';
import { decodeText, findPasteArtifact } from '../../base/user-text.ts';
import { ClusterError } from '../../errors.ts';
import type { ProcessSpec, ServiceSpec } from '../../ports/services.ts';
import { findNestedPath, notWithUnit, specBytesMax } from '../../release/service-spec.ts';
import { inside, type Place, type Problem, refuse, visible } from './field-types.ts';
import { type ManifestFields, manifestFields } from './manifest-fields.ts';
import { resolveProcesses } from './processes.ts';
import { readStart } from './project.ts';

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
    ...ofProcess('', { run, health, ...web }),
    command('releaseCommand', releaseCommand),
    command('afterCommand', afterCommand),
    ...Object.entries(processes).flatMap(([name, one]) => ofProcess(`processes.${name}.`, one)),
    ...Object.entries(schedule).map(([name, one]) => command(`schedule.${name}.run`, one.run)),
  ].filter(({ argv }) => argv.length > 0);
}

/** Reads only as much as `parseManifest` needs to refuse a file that is too long. Throws errno errors. */
export const readManifestFile = (file: string): Buffer => readStart(file, 4 * specBytesMax + 8);

/** Throws ClusterError 'config'. Its `seen` has one line for each problem. */
export function parseManifest(content: string | Uint8Array, file = manifestName): Manifest {
  const invalid = (lines: string[]): ClusterError =>
    new ClusterError('config', `${file} is invalid`, {
      seen: lines.join('\n'),
      next: 'correct it, then run `claudecluster services check`',
    });
  const text = decodeText(typeof content === 'string' ? Buffer.from(content) : content).replace(/\r+\n?/g, '\n');
  if (text.length > specBytesMax || content.length > 4 * specBytesMax)
    throw invalid([`got a longer file, expected at most ${specBytesMax} characters`]);
  const lineCounter = new LineCounter();
  const document = parseDocument(text, { lineCounter, schema: 'failsafe', prettyErrors: false, logLevel: 'error' });
  const artifact = findPasteArtifact(text) ?? [];
  // An unknown tag is only a warning in YAML, but it drops a part of the value.
  const syntax = [...document.errors, ...document.warnings].slice(0, 5).map(({ pos, code, message }) => {
    const { line } = lineCounter.linePos(pos[0]);
    const written = text.split('\n')[line - 1] ?? '';
    const isBareCron = /\bat: +[*@]/.test(written);
    const why = code === 'MULTIPLE_DOCS' ? 'one document' : isBareCron ? 'quote the value of `at`' : message;
    return `line ${line}: got "${visible(written)}", expected valid YAML (${visible(why, 120)})`;
  });
  if (syntax.length > 0) throw invalid([artifact, ...new Set(syntax)].flat());
  let value: unknown;
  try {
    // The round trip refuses an alias that contains itself.
    value = JSON.parse(JSON.stringify(document.toJS()));
  } catch (thrown) {
    throw invalid([
      `an alias cannot be resolved; quote a value that starts with * (${visible((thrown as Error).message, 120)})`,
    ]);
  }
  const problems: Problem[] = [];
  const manifest = readFields(value, { path: [], problems });
  if (manifest !== null && problems.length === 0) return manifest;
  const more = problems.length - problemsShownMax;
  const lines = problems
    .slice(0, problemsShownMax)
    .map((problem) => ({ ...problem, line: lineCounter.linePos(offsetOf(document, problem.path)).line }))
    .sort((one, other) => one.line - other.line)
    .map(
      ({ line, path, actual, expected }) =>
        `line ${line}: ${visible(path.join('.')) || 'manifest'}: got ${actual}, expected ${expected}`,
    );
  throw invalid([artifact, lines, more > 0 ? `and ${more} more problems` : []].flat());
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

function readFields(value: unknown, at: Place): Manifest | null {
  const fields = manifestFields.read(value, at);
  if (fields === undefined || !isRecord(value)) return null;
  const { name, port = null, env: { env = {}, expand = {} } = {} } = fields;
  const processes = resolveProcesses(fields, value, at);
  if (port !== null && (env.PORT ?? expand.PORT) !== undefined)
    refuse(env.PORT ?? expand.PORT, inside(inside(at, 'env'), 'PORT'), 'no such variable, because `port` sets it');
  if ('unit' in value) checkUnit(value, processes.health, at);
  const { drain, settle, socket, data = [], writable = [], releaseCommand, afterCommand, unit } = fields;
  const nested = findNestedPath([...data, ...writable]);
  if (nested !== undefined)
    refuse(nested, inside(at, 'writable'), 'no directory of `writable` and `data` inside another one');
  if (name === undefined) return null;
  // The order of the keys is part of the release's hash.
  const { run, health, stopMs, limits, stopSignal, ...others } = processes;
  return {
    name,
    run,
    port,
    health,
    hosts: fields.hosts ?? { names: [], roles: [] },
    env,
    requires: (fields.requires ?? []).filter((variable) => variable !== 'PORT' || port === null),
    readyMs: fields.ready ?? 60_000,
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
  };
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
  for (const [field, remedy] of Object.entries(notWithUnit)) {
    if (!(field in written)) continue;
    const actual = 'a field that does not work with `unit`';
    at.problems.push({ path: [...at.path, field], actual, expected: `a manifest without it; ${remedy}` });
  }
  if (health.kind === 'exec')
    refuse(written.health, inside(at, 'health'), 'a path or a URL, because `exec` does not work with `unit`');
}
