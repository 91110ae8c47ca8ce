/** Parses claudecluster.yaml as people save it, and reports all of its problems at once. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { type Document, isMap, isNode, isSeq, LineCounter, parseDocument } from 'yaml';
import { decodeText, findPasteArtifact } from '../../base/user-text.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { specBytesMax } from '../../release/service-spec.ts';
import { inside, isMapping, type Place, type Problem, refuse, visible } from './field-types.ts';
import { manifestFields } from './manifest-fields.ts';

export const manifestName = 'claudecluster.yaml';

/** A valid manifest with all defaults filled in. */
export type Manifest = Omit<ServiceSpec, 'v' | 'version'>;

/** The path of the manifest in `dir`, or null. */
export function findManifest(dir: string): string | null {
  return [manifestName, 'claudecluster.yml'].map((name) => join(dir, name)).find(existsSync) ?? null;
}

/** Throws ClusterError 'config'. Its `seen` has one line for each problem. */
export function parseManifest(content: string | Uint8Array, file = manifestName): Manifest {
  const invalid = (lines: string[]): ClusterError =>
    new ClusterError('config', `${file} is invalid`, {
      seen: lines.join('\n'),
      next: 'correct it, then run `claudecluster services check`',
    });
  const text = decodeText(typeof content === 'string' ? Buffer.from(content) : content).replace(/\r+\n?/g, '\n');
  if (text.length > specBytesMax) throw invalid([`got ${text.length} characters, expected at most ${specBytesMax}`]);
  const lineCounter = new LineCounter();
  const document = parseDocument(text, { lineCounter, schema: 'failsafe', prettyErrors: false, logLevel: 'error' });
  const artifact = findPasteArtifact(text) ?? [];
  // An unknown tag is only a warning in YAML, but it drops a part of the value.
  const syntax = [...document.errors, ...document.warnings].slice(0, 5).map(({ pos, code, message }) => {
    const { line } = lineCounter.linePos(pos[0]);
    const why = code === 'MULTIPLE_DOCS' ? 'one document' : visible(message, 120);
    return `line ${line}: got "${visible(text.split('\n')[line - 1] ?? '')}", expected valid YAML (${why})`;
  });
  if (syntax.length > 0) throw invalid([artifact, syntax].flat());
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
  const lines = problems
    .map((problem) => ({ ...problem, line: lineCounter.linePos(offsetOf(document, problem.path)).line }))
    .sort((one, other) => one.line - other.line)
    .map(
      ({ line, path, actual, expected }) =>
        `line ${line}: ${visible(path.join('.')) || 'manifest'}: got ${actual}, expected ${expected}`,
    );
  throw invalid([artifact, lines].flat());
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
  if (fields === undefined || !isMapping(value)) return null;
  const { name, run, port = null, env = {}, limits: { memory, cpu, ...counts } = {} } = fields;
  const health: Manifest['health'] = fields.health ?? { kind: port === null ? 'process' : 'tcp' };
  if (health.kind === 'http' && health.port === null && !('port' in value)) {
    refuse(value.health, inside(at, 'health'), 'the field `port` as well, or a URL with a port');
  }
  if (port !== null && env.PORT !== undefined)
    refuse(env.PORT, inside(inside(at, 'env'), 'PORT'), 'no such variable, because `port` sets it');
  if (name === undefined || run === undefined) return null;
  return {
    name,
    run,
    port,
    // The check follows the instance if its host assigns another port.
    health: health.kind === 'http' && health.port === port ? { ...health, port: null } : health,
    hosts: fields.hosts ?? { names: [], roles: [] },
    env,
    requires: (fields.requires ?? []).filter((variable) => variable !== 'PORT' || port === null),
    readyMs: fields.ready ?? 60_000,
    soakMs: fields.soak ?? 10_000,
    stopMs: fields.stop ?? 30_000,
    atOnce: fields.atOnce ?? 1,
    limits: {
      ...(memory === undefined ? {} : { memoryBytes: memory }),
      ...(cpu === undefined ? {} : { cpuPercent: cpu }),
      ...counts,
    },
  };
}
