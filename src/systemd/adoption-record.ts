/**
 * Root's record of an adopted unit, and the files and units that belong to it. Root trusts only this record, never a
 * release. No claudecluster program runs inside the unit, because it would get its environment.
 * - ../operator/adopt/: `services adopt` and `services release-to-host`
 * - ../root/adopted/: what the unit sees in place of its code, its guard, and the monitor of all adopted units
 * - ../agent/systemd/adopted-host.ts: the daemon's side
 */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isBuildHash } from '../base/build-hash.ts';
import { type Disk, readTextOrNull, writeJsonAtomic } from '../base/files.ts';
import { fieldsOf, readFields } from '../base/strict-fields.ts';
import { ClusterError } from '../errors.ts';
import type { Adoption } from '../ports/services.ts';
import type { HostFacts } from '../services/messages.ts';
import type { HostPaths } from './host-paths.ts';
import { type ServicePaths, servicesOf } from './service-paths.ts';

/** An entry of the code directory that stays on the host, whatever a release has at that path. */
export interface Kept {
  /** Relative to the code directory. */
  path: string;
  kind: 'directory' | 'file' | 'link';
  /** Of a link. */
  target?: string;
  writable: boolean;
  why: string;
}

export interface AdoptionRecord extends Omit<Adoption, 'bypassed'> {
  v: 1;
  /** Repeating the command completes an interrupted 'adopting' or 'releasing'. */
  phase: 'adopting' | 'adopted' | 'releasing';
  /** ISO 8601. */
  adoptedAt: string;
  /** The unit's RootDirectory=, or ''. `code` includes it. */
  root: string;
  /** If `code` is one file, its name in a release; otherwise ''. */
  program: string;
  /** The result of `findCode` at the adoption. It differs from `code` after `--code`. */
  detected: string;
  kept: Kept[];
  /** The unit's socket units, and their TCP ports. */
  sockets: string[];
  socketPorts: number[];
}

export const monitorUnit = 'claudecluster-adopted';
export const adoptedStartUnit = (name: string): string => `claudecluster-adopted-start@${name}.service`;
export const monitorSocket = ({ run }: HostPaths): string => join(run, 'adopted.sock');
/** When the monitor last checked all units: CLOCK_MONOTONIC, ms. */
export const monitorBeat = ({ run }: HostPaths): string => join(servicesOf(run), 'adopted.checked');

/** Drop-ins apply in the order of their names, so a reset in override.conf does not affect this one. */
export const dropInOf = (host: HostPaths, unit: string): string =>
  join(dirname(dirname(host.nodeConfig)), 'systemd/system', `${unit}.d`, 'zz-claudecluster.conf');

export function adoptedFiles({ events, runDir, secrets }: ServicePaths) {
  return {
    /** A link to the view that the next start mounts. */
    view: join(events, 'view'),
    /** While it exists, systemd skips the start. */
    skip: join(events, 'skip'),
    /** The latest invocation that is accounted for. */
    seen: join(events, 'seen'),
    /** The invocation that was running at the adoption. It uses the host's files. */
    inherited: join(events, 'inherited'),
    /** The monitor's finding, for the daemon. */
    bypassed: join(runDir, 'bypassed'),
    /** The names of the variables that the unit itself sets. */
    variables: join(runDir, 'variables.json'),
    /** The manifest's variables and the secrets. Only root can read it. */
    environment: join(secrets, 'unit.env'),
  };
}

export const recordFile = (base: string): string => join(base, 'adoption.json');
export const isAdopted = (base: string): boolean => existsSync(recordFile(base));

/** Returns null if the service is not adopted. Throws ClusterError 'disk' for a damaged record, or errno errors. */
export function readAdoption(base: string): AdoptionRecord | null {
  const text = readTextOrNull(recordFile(base));
  if (text === null) return null;
  const fields = fieldsOf(text) ?? {};
  const texts = ['phase', 'adoptedAt', 'unit', 'code', 'user', 'root', 'program', 'detected'];
  const complete =
    texts.every((name) => typeof fields[name] === 'string') &&
    ['kept', 'sockets', 'socketPorts'].every((name) => Array.isArray(fields[name]));
  if (complete && fields.v === 1 && typeof fields.asRoot === 'boolean' && isBuildHash(fields.original))
    return fields as unknown as AdoptionRecord;
  const next = "restore it from a backup, or delete that directory and the unit's zz-claudecluster.conf";
  throw new ClusterError('disk', `${recordFile(base)} is damaged`, { next });
}

export function writeAdoption(base: string, record: AdoptionRecord, disk: Disk): void {
  writeJsonAtomic(recordFile(base), record, disk);
}

/** A path that needs no quoting in a unit. */
export const isPlainPath = (path: string): boolean => /^[\p{L}\p{N}_./@+=,~-]{1,200}$/u.test(path);
export const isWithin = (dir: string, path: string): boolean => `${path}/`.startsWith(join(dir, '/'));

export type Layout = Pick<AdoptionRecord, 'code' | 'root' | 'program' | 'kept'>;

/** The path of the code as the unit sees it. */
export const codeInUnit = ({ code, root }: Layout): string => code.slice(root.length);

/** The settings that mount a view over the code, and the kept entries over the view. */
export function formatMounts(layout: Layout, view: string): string[] {
  const keep = ({ path, writable }: Kept): string =>
    `${writable ? 'BindPaths' : 'BindReadOnlyPaths'}=-${join(layout.code, path)}`;
  const mounted = layout.kept.filter(({ kind }) => kind !== 'link');
  return [`BindReadOnlyPaths=${join(view, 'code')}:${codeInUnit(layout)}`, ...mounted.map(keep)];
}

/** The drop-in never changes with a release. */
export function formatDropIn(paths: ServicePaths, layout: Layout): string {
  const files = adoptedFiles(paths);
  return [
    `# To undo this adoption: claudecluster services release-to-host ${paths.name}`,
    '[Unit]',
    `Wants=${adoptedStartUnit(paths.name)}`,
    `After=${adoptedStartUnit(paths.name)}`,
    `ConditionPathExists=!${files.skip}`,
    'StartLimitIntervalSec=0',
    '[Service]',
    `EnvironmentFile=-${files.environment}`,
    ...formatMounts(layout, files.view),
    '',
  ].join('\n');
}

/** With a port, it asks who listens there. Without one, it has the monitor read the unit's variables again. */
export interface MonitorRequest {
  service: string;
  port?: number;
}

/** A variable that the unit sets is not missing, and a missing one belongs in the unit's own file. */
export function withUnitVariables<T extends Pick<HostFacts, 'missing' | 'envFile' | 'envProblem'>>(
  paths: ServicePaths,
  facts: T,
): T {
  const { names, envFile } = readFields(adoptedFiles(paths).variables);
  const missing = facts.missing.filter((name) => !(Array.isArray(names) && names.includes(name)));
  return { ...facts, missing, ...(typeof envFile === 'string' && facts.envProblem === '' && { envFile }) };
}
