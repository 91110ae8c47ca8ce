/** Finds the ways in which an adopted unit and its release can drift apart. */
import { lstatSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { readTextOrNull } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { committedFile, committedHere } from '../../release/committed.ts';
import { type AdoptionRecord, adoptedFiles, adoptedStartUnit, codeInUnit } from '../../systemd/adoption-record.ts';
import { readUnitStart } from '../../systemd/events.ts';
import type { ServicePaths } from '../../systemd/service-paths.ts';
import { accountOf } from '../../systemd/unit-processes.ts';
import { type UnitSettings, whyRoot, wordsOf } from '../../systemd/unit-settings.ts';
import { detectCode } from './find-code.ts';
import { haveSameContent } from './host-files.ts';
import { entriesOf, viewOf } from './view.ts';

export interface Bypass {
  seen: string;
  next: string;
}

export const hasGuard = (unit: UnitSettings, name: string): boolean =>
  wordsOf(unit.Wants).includes(adoptedStartUnit(name));

/** Returns why the next start would not run the release as it was adopted. Nothing is deployed to such a unit. */
export function checkSettings(paths: ServicePaths, record: AdoptionRecord, unit: UnitSettings): Bypass | null {
  const adopt = `on that host, run claudecluster services adopt ${record.unit}`;
  const release = `claudecluster services release-to-host ${paths.name}`;
  if (record.phase === 'adopting') return { seen: `the adoption of ${record.unit} is incomplete`, next: adopt };
  if (record.phase === 'releasing')
    return { seen: `the return of ${record.unit} to the host is incomplete`, next: `on that host, run ${release}` };
  const undo = `undo that change (see systemctl cat ${record.unit}), or run ${release} on that host`;
  if (unit.LoadState !== 'loaded') return { seen: `${record.unit} is ${unit.LoadState}`, next: undo };
  if (!hasGuard(unit, paths.name))
    return { seen: `${record.unit} has lost its drop-in, and starts the host's code without the guard`, next: adopt };
  if (!unit.BindReadOnlyPaths.includes(`${adoptedFiles(paths).view}/code:`))
    return { seen: `${record.unit} no longer mounts its release at ${record.code}`, next: undo };
  const code = detectCode(unit);
  if (code !== record.code && code !== record.detected)
    return { seen: `${record.unit} now starts ${code || 'other code'}, not its release at ${record.code}`, next: undo };
  const root = record.asRoot ? '' : whyRoot(unit, accountOf(unit));
  if (root === '') return null;
  return {
    seen: `${record.unit} now gives releases root's rights: ${root}`,
    next: `undo that change, or ${adopt} --as-root`,
  };
}

/** Returns why the running process is not what the guard selected. It needs the right to inspect that process. */
export function checkProcess(
  paths: ServicePaths,
  record: AdoptionRecord,
  unit: UnitSettings,
  proc = '/proc',
): Bypass | null {
  const start = readUnitStart(paths.events);
  if (start?.exit !== null || start.invocation !== unit.InvocationID) return null;
  const next = `run claudecluster restart ${paths.name}`;
  if (start.incarnation === start.invocation)
    return {
      seen: `${record.unit} was started without the guard`,
      next: `see journalctl -u ${adoptedStartUnit(paths.name)}, then ${next}`,
    };
  if (start.invocation === readTextOrNull(adoptedFiles(paths).inherited)) return null;
  const [mounted, wanted] = [
    join(proc, unit.MainPID, 'root', codeInUnit(record)),
    join(viewOf(paths.base, start.release), 'code'),
  ].map(identityOf);
  if (mounted === null || mounted === wanted) return null;
  // The kernel drops a mount when the file below it is replaced.
  return {
    seen: `a package upgrade or a user replaced ${record.code}, so ${record.unit} now uses the host's copy instead of its release`,
    next: `${next} to return to the release, or deploy the new code`,
  };
}

function identityOf(path: string): string | null {
  try {
    const { dev, ino } = statSync(path, { bigint: true });
    return `${dev}:${ino}`;
  } catch {
    return null;
  }
}

/** A package upgrade or a `git pull` nearly always changes one of the files nearest to the top. */
const watchedMax = 500;

/** Creates a check for changes to the host's copy since the last commit. Such changes, even security fixes, do not run. */
export function createHostCopyCheck({ base }: ServicePaths, record: AdoptionRecord): () => Bypass | null {
  const { releases } = nodePaths(base);
  const watched: { path: string; onHost: string; checked: string; differs: boolean }[] = [];
  for (const { path, kind } of entriesOf(join(releases, record.original))) {
    if (watched.length === watchedMax) break;
    const onHost = record.program === '' ? join(record.code, path) : record.code;
    if (kind === 'file') watched.push({ path, onHost, checked: '', differs: false });
  }
  return () => {
    const committedMs = statSync(join(base, committedFile)).mtimeMs;
    const changed = watched.find((file) => {
      const changedMs = lstatSync(file.onHost, { throwIfNoEntry: false })?.ctimeMs ?? 0;
      if (changedMs <= committedMs) return false;
      if (file.checked !== `${changedMs} ${committedMs}`) {
        const known = [record.original, ...committedHere(base).slice(0, 1)];
        file.differs = !known.some((release) => haveSameContent(file.onHost, join(releases, release, file.path)));
        file.checked = `${changedMs} ${committedMs}`;
      }
      return file.differs;
    });
    if (changed === undefined) return null;
    return {
      seen: `a package upgrade or a user changed ${changed.onHost}, but ${record.unit} starts from its release`,
      next: 'deploy the new code to run it',
    };
  };
}
