/** Decides whether and how a unit can be adopted. It changes nothing. */

import { execFileSync } from 'node:child_process';
import { lstatSync } from 'node:fs';
import { basename, dirname, relative, resolve } from 'node:path';
import { programLimitMs } from '../../base/program-limit.ts';
import { checkServiceName, isServiceName, serviceNameRule } from '../../base/service-names.ts';
import { sumBy } from '../../base/sum.ts';
import { ClusterError } from '../../errors.ts';
import { openTrial, readInstalled } from '../../guard/trial/trial-view.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { parseManifest } from '../../project/manifest/manifest.ts';
import { readPackageJson } from '../../project/manifest/project.ts';
import { proposedWatch } from '../../project/proposals/propose-watch.ts';
import { specPatterns, specRanges } from '../../release/service-spec.ts';
import { detectCode, findCode, isSharedDirectory, realPath } from '../../root/adopted/find-code.ts';
import { adoptedNames } from '../../root/adopted/monitor.ts';
import { isKept } from '../../root/adopted/view.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { type AdoptionRecord, isPlainPath, isWithin, readAdoption } from '../../systemd/adoption-record.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { reachedByChecks } from '../../systemd/listeners.ts';
import { servicePaths } from '../../systemd/service-paths.ts';
import type { Systemctl } from '../../systemd/systemctl.ts';
import { accountOf, programWithCapabilities, socketsAround, writtenFiles } from '../../systemd/unit-processes.ts';
import {
  isLive,
  parseSpanMs,
  readUnit,
  type UnitSettings,
  variablesOf,
  whyRoot,
  wordsOf,
} from '../../systemd/unit-settings.ts';
import { type CodeEntry, pathsInside, type Scan, scanCode } from './scan.ts';

export interface AdoptOptions {
  unit: string;
  /** The defaults of these three come from the unit. */
  name?: string | undefined;
  code?: string | undefined;
  port?: number | undefined;
  /** Paths in the code directory that stay on the host, and those that do not although they look like data. */
  keep?: string[] | undefined;
  asCode?: string[] | undefined;
  asRoot?: boolean | undefined;
}

export interface AdoptionPlan {
  name: string;
  record: Omit<AdoptionRecord, 'original' | 'adoptedAt'>;
  envFiles: string[];
  /** null if the unit is adopted already. The command then only completes or repairs that adoption. */
  first: { spec: ServiceSpec; manifest: string; entries: CodeEntry[]; sizeBytes: number } | null;
  notes: string[];
}

const refusal = (unit: string, seen: string, next: string): ClusterError =>
  new ClusterError('refused', `cannot adopt ${unit}`, { seen, next });

/** Throws ClusterError 'usage', 'not-found', 'refused' or 'service-manager', or errno errors. */
export async function planAdoption(
  host: HostPaths,
  systemctl: Systemctl,
  options: AdoptOptions,
): Promise<AdoptionPlan> {
  const unit = await readAdoptable(systemctl, options.unit);
  const earlier = adoptedNames(host)
    .map((name) => ({ name, record: readAdoption(servicePaths(host, name).base) as AdoptionRecord }))
    .find(({ record }) => record.unit === unit.Id);
  const asRoot = options.asRoot === true || earlier?.record.asRoot === true;
  const seen = asRoot ? '' : whyRoot(unit, accountOf(unit));
  if (seen !== '') {
    const next = 'change the unit, or pass --as-root; then only operators can deploy this service';
    throw new ClusterError('refused', `${unit.Id} would run the code of a release as root`, { seen, next });
  }
  const account = { user: unit.User || (unit.DynamicUser === 'yes' ? 'dynamic' : 'root'), asRoot };
  const { envFiles } = unit;
  if (earlier !== undefined) {
    checkRepeat(earlier.name, earlier.record, options);
    return { name: earlier.name, record: { ...earlier.record, ...account }, envFiles, first: null, notes: [] };
  }
  const name = chooseName(host, unit.Id, options.name);
  const place = locateCode(host, unit, options.code);
  if (place.program === '') refuseGitSteps(unit);
  const { entries, kept } =
    place.program === '' ? scanDirectory(unit, place.code, options) : scanProgram(place, options);
  // systemd mounts the release inside the root directory itself, which hides the sources of later mounts.
  const hidden = place.root === '' ? undefined : kept.find(({ kind }) => kind !== 'link');
  if (hidden !== undefined)
    throw refusal(
      unit.Id,
      `with RootDirectory=, ${hidden.path} cannot stay in the code directory`,
      'move it out, and leave a link in its place',
    );
  const sockets = wordsOf(unit.TriggeredBy).filter((one) => one.endsWith('.socket'));
  const socketPorts = await portsOfSockets(systemctl, sockets);
  const settings = proposeManifest(name, unit, options.port ?? findPort(unit, socketPorts));
  const spec: ServiceSpec = { v: 1, ...parseManifest(settings), version: versionOf(place.code) };
  // The adopted release has format 1, which lacks `watch`, and no release to roll back to.
  const manifest = settings + proposedWatch;
  const record = { v: 1, phase: 'adopting', unit: unit.Id, ...account, ...place, kept, sockets, socketPorts } as const;
  const sizeBytes = sumBy(entries, ({ kind, size }) => (kind === 'file' ? size : 0));
  return { name, record, envFiles, first: { spec, manifest, entries, sizeBytes }, notes: notesOn(unit, record) };
}

async function readAdoptable(systemctl: Systemctl, given: string): Promise<UnitSettings> {
  const id = /\.(service|socket|timer|target|path|mount)$/.test(given) ? given : `${given}.service`;
  const next = '`systemctl list-units --type=service` lists the units';
  if (!specPatterns.unit.test(id) || id.endsWith('@.service')) {
    const wanted = 'a service unit such as shop.service or worker@1.service';
    throw new ClusterError('usage', 'invalid unit name', { seen: JSON.stringify(given.slice(0, 80)), wanted, next });
  }
  const unit = await readUnit(systemctl, id);
  if (unit.LoadState === 'not-found') throw new ClusterError('not-found', `this host has no ${id}`, { next });
  const leave = 'adopt the unit of a long-running application';
  const problems: [boolean, string, string][] = [
    [unit.LoadState !== 'loaded', `it is ${unit.LoadState}`, `see systemctl status ${id}`],
    [/^(claudecluster|systemd-|dbus\b)/.test(unit.Id), 'claudecluster itself depends on it', leave],
    [unit.DefaultDependencies === 'no', 'with DefaultDependencies=no it may start before the guard can', leave],
    [unit.Type === 'oneshot', 'it has Type=oneshot', leave],
    [unit.UnitFileState === 'transient', 'it is transient', 'write a unit file for it'],
    [unit.RootImage !== '', 'its code is in a RootImage=', 'run it from a directory'],
    [
      [unit.RefuseManualStart, unit.RefuseManualStop].includes('yes'),
      'it refuses manual starts or stops',
      'remove that setting',
    ],
  ];
  for (const [applies, seen, remedy] of problems) if (applies) throw refusal(id, seen, remedy);
  return unit;
}

/** A release has no .git, so such a step would keep the unit from its next start, perhaps only at a reboot. */
function refuseGitSteps({ Id, commands }: UnitSettings): void {
  const step = commands.find(
    ({ setting, path, args, flags }) =>
      /^Exec(Condition|Start)/.test(setting) &&
      basename(path) === 'git' &&
      ['pull', 'fetch', 'checkout'].includes(args[0] ?? '') &&
      !flags.includes('ignore-failure'),
  );
  if (step === undefined) return;
  throw refusal(
    Id,
    `${step.setting}=${step.path} needs .git, which a release lacks`,
    'remove that step, and deploy instead',
  );
}

function checkRepeat(name: string, record: AdoptionRecord, options: AdoptOptions): void {
  const next = `run claudecluster services release-to-host ${name} first`;
  if (record.phase === 'releasing') throw refusal(record.unit, 'its return to the host is incomplete', next);
  const same =
    (options.name ?? name) === name &&
    realPath(resolve(options.code ?? record.code)) === record.code &&
    insideCode(record.code, options.keep).every((path) => isKept(record, path)) &&
    insideCode(record.code, options.asCode).every((path) => !isKept(record, path));
  if (!same) throw refusal(record.unit, `it is adopted as ${name}, with other options`, next);
}

function chooseName(host: HostPaths, unit: string, given: string | undefined): string {
  const name =
    given === undefined
      ? basename(unit, '.service')
          .toLowerCase()
          .replace(/[^a-z0-9]+/g, '-')
      : checkServiceName(given);
  if (!isServiceName(name))
    throw new ClusterError('usage', `${unit} needs another name as a service`, {
      wanted: serviceNameRule,
      next: 'pass --name',
    });
  requireUnused(servicePaths(host, name).base, unit);
  return name;
}

/** A host may store releases of the service for other hosts. Throws ClusterError 'refused' if it runs one. */
export function requireUnused(base: string, unit: string): void {
  if ((readInstalled(base) ?? emptyRelease) !== emptyRelease || openTrial(base) !== null)
    throw refusal(unit, `this host already runs a service named ${basename(base)}`, 'choose another name with --name');
}

type Place = Pick<AdoptionRecord, 'code' | 'root' | 'program' | 'detected'>;

function locateCode(host: HostPaths, unit: UnitSettings, given: string | undefined): Place {
  const refuse = (seen: string, next = "name the application's directory or program with --code") =>
    refusal(unit.Id, seen, next);
  if (unit.NeedDaemonReload === 'yes')
    throw refuse('its files changed since systemd loaded them', 'run systemctl daemon-reload');
  const detected = detectCode(unit);
  const code = given === undefined ? detected : realPath(resolve(given));
  const root = unit.RootDirectory && realPath(unit.RootDirectory);
  if (code === '') throw refuse('neither ExecStart= nor WorkingDirectory= shows where its code is');
  if (!isPlainPath(code)) throw refuse(`${JSON.stringify(code)} has spaces or special characters`, 'rename it');
  const stats = lstatSync(code, { throwIfNoEntry: false });
  if (!stats?.isFile() && !stats?.isDirectory()) throw refuse(`there is no directory or program ${code}`);
  const isOurs = [host.base, host.package, dirname(host.nodeConfig)].some(
    (dir) => isWithin(dir, code) || isWithin(code, dir),
  );
  if (isOurs || isSharedDirectory(code.slice(root.length) || '/'))
    throw refuse(`${code} is not the code of one application`);
  if (!isWithin(root, code)) throw refuse(`${code} is outside its RootDirectory=`);
  if (accountOf(unit).uid !== 0 && isWithin(code, programWithCapabilities(unit.MainPID)))
    throw refuse(
      'its program has file capabilities, which a release does not keep',
      'set AmbientCapabilities= in the unit instead',
    );
  return { code, root, program: stats.isFile() ? basename(given ?? findCode(unit)) : '', detected };
}

function insideCode(code: string, paths: string[] = []): string[] {
  return paths.map((given) => {
    const path = relative(code, resolve(code, given));
    if (path !== '' && !isWithin('..', path)) return path;
    const next = 'name a path such as uploads; everything outside the code stays on the host anyway';
    throw new ClusterError('usage', `${given} is not inside ${code}`, { next });
  });
}

function scanDirectory(unit: UnitSettings, code: string, { keep, asCode }: AdoptOptions): Scan {
  const inside = (paths: string[]): string[] =>
    pathsInside(
      code,
      paths.filter(Boolean).map((path) => realPath(path.replace(/^[-+]+/, ''))),
    );
  return scanCode({
    code,
    ...accountOf(unit),
    written: inside([...writtenFiles(unit.ControlGroup), unit.PIDFile]),
    declared: inside(wordsOf(unit.ReadWritePaths)),
    envFiles: inside(unit.envFiles),
    keep: insideCode(code, keep),
    asCode: insideCode(code, asCode),
  });
}

function scanProgram({ code, program }: Place, { keep = [], asCode = [] }: AdoptOptions): Scan {
  if (keep.length + asCode.length > 0) {
    const next = 'omit --keep and --as-code; everything else stays on the host anyway';
    throw new ClusterError('usage', `the code is the single file ${code}`, { next });
  }
  const { mode, size } = lstatSync(code);
  return { entries: [{ path: program, kind: 'file', mode, size }], kept: [] };
}

async function portsOfSockets(systemctl: Systemctl, sockets: string[]): Promise<number[]> {
  const text = sockets.length === 0 ? '' : await systemctl(['show', ...sockets, '--property=Listen']);
  return [...text.matchAll(/^Listen=[^/@].*:(\d+) \(Stream\)$/gm)].map(([, port]) => Number(port));
}

/** Of a running unit, only a port that a health check can reach. */
function findPort(unit: UnitSettings, socketPorts: number[]): number | undefined {
  const declared = [...socketPorts, Number(variablesOf(unit).PORT)].filter(
    (port) => Number.isInteger(port) && port > 0 && port < 65_536,
  );
  if (!isLive(unit)) return declared[0];
  const open = socketsAround(unit.ControlGroup)
    .filter(({ own, address }) => own && reachedByChecks.test(address))
    .map(({ port }) => port);
  return declared.find((port) => open.includes(port)) ?? open.sort((a, b) => a - b)[0];
}

function proposeManifest(name: string, unit: UnitSettings, port: number | undefined): string {
  const stopSeconds = Math.ceil(Math.min(parseSpanMs(unit.TimeoutStopUSec), specRanges.stopMs[1]) / 1_000);
  return `name: ${name}\nunit: ${unit.Id}\n${port === undefined ? '' : `port: ${port}\n`}stop: ${stopSeconds}s\n`;
}

/** The suffix keeps it apart from a later deployment of the same version. */
function versionOf(code: string): string {
  const version = `${readPackageJson(code)?.version ?? debianVersionOf(code)}+adopted`;
  return specPatterns.version.test(version) ? version : 'adopted';
}

function debianVersionOf(path: string): string {
  const query = (...args: string[]): string =>
    execFileSync('dpkg-query', args, { encoding: 'utf8', timeout: programLimitMs, stdio: 'pipe' });
  try {
    const [owner = ''] = query('--search', path).split(/[:,]/);
    return /^Version: (?:\d+:)?(\S+)/m.exec(query('--status', owner))?.[1] ?? '';
  } catch {
    return '';
  }
}

function notesOn(unit: UnitSettings, { code, program, sockets, asRoot }: AdoptionPlan['record']): string[] {
  const changesCode =
    /\b(git (pull|fetch|checkout)|(npm|yarn|pnpm|pip3?|bundle) (ci|install|(run )?build)|chown|chmod|collectstatic)\b/;
  const writer = unit.commands.find(({ path, args }) => changesCode.test([path, ...args].join(' ')));
  const notes = [
    asRoot && 'Releases can act as root, so only operators can deploy this service.',
    program === '' &&
      'From its next start, the unit can write only to the kept entries of its code. Add others with --keep.',
    `Only this unit sees deployed releases. Other programs still see the host's ${code}.`,
    program !== '' && `A package upgrade no longer changes what runs: deploy the new ${program}.`,
    program === '' && writer && `${writer.setting}=${writer.path} may change the code, which will be read-only.`,
    sockets.length > 0 &&
      'The unit will start at boot, without waiting for a connection. A TCP check of its socket always passes, so set `health`.',
    sockets.length === 0 && unit.UnitFileState === 'disabled' && 'The unit is disabled, so it does not start at boot.',
    !isLive(unit) && 'The unit is not running, so its open files and ports are unknown. The next deployment starts it.',
    (!/^(journal|kmsg|inherit)/.test(unit.StandardOutput) || unit.LogNamespace !== '') &&
      'Its output does not go to the system journal, so `claudecluster logs` does not show it.',
  ];
  return notes.filter((note) => typeof note === 'string');
}
