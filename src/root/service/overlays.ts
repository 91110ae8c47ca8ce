/** Has the script service-overlay mount the overlays of a unit (design/overlays.md). */

import { join } from 'node:path';
import { type Disk, writeTextAtomic } from '../../base/files.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { readEnvFile } from '../../services/env-file.ts';
import type { Variables } from '../../services/environment.ts';
import { beginOverlays, usesOverlays } from '../../services/overlays/begin.ts';
import { idOf, imageTreesOf, keyOf, type OverlayKey, runOwner } from '../../services/overlays/store.ts';
import { hostViewsOf, overlaysInUse, viewsInUnit } from '../../services/overlays/views.ts';
import type { ServicePaths } from '../../systemd/service-paths.ts';

interface Host {
  paths: ServicePaths;
  disk: Disk;
}

interface Start {
  spec: ServiceSpec;
  secrets: Variables;
}

/** `prepare` is the unit's own overlay, which needs `prepareOverlay` first. */
type OrderLine = [role: 'own' | 'prepare' | 'other', id: string];

const commandOf = ({ name }: ServicePaths, verb: string, unit: string): string =>
  `+/usr/lib/claudecluster/service-overlay ${verb} ${name} ${unit}`;

export const overlayOrderFile = ({ events }: ServicePaths, unit: string): string => join(events, `overlays.${unit}`);

function writeOrder({ paths, disk }: Host, unit: string, lines: OrderLine[]): void {
  const format = ([role, id]: OrderLine): string =>
    `${[role, id, ...imageTreesOf(paths.base, keyOf(id)?.release ?? '')].join(' ')}\n`;
  writeTextAtomic(overlayOrderFile(paths, unit), lines.map(format).join(''), disk);
}

/** Returns the settings of a unit. They name no release, so another one needs no reload of systemd. */
export function mountViews(paths: ServicePaths, unit: string, isOwner: boolean): string[] {
  // Later mounts appear below it too, so one unit of checks serves all replicas.
  const bind = `BindPaths=-${hostViewsOf(paths.name)}:${viewsInUnit}`;
  if (!isOwner) return [bind, `ExecStartPre=-${commandOf(paths, 'open', unit)}`];
  return [bind, `ExecStartPre=-${commandOf(paths, 'up', unit)}`, `ExecStopPost=-${commandOf(paths, 'down', unit)}`];
}

/** Call it before each start of a unit that has `mountViews`. Throws errno errors. */
export function orderOverlays(
  host: Host & { clock: Clock },
  unit: string,
  key: OverlayKey,
  { spec, secrets }: Start,
): void {
  const { base, name, envFile } = host.paths;
  if (!usesOverlays(base, key.release)) return;
  const variables = { ...readEnvFile(envFile).values, ...secrets };
  const now = { spec, variables, wallMs: Date.parse(host.clock.wallIso()), inUse: overlaysInUse(hostViewsOf(name)) };
  const { own, isUnprepared, earlier } = beginOverlays(base, key, now);
  const lines = earlier.map((id): OrderLine => ['other', id]);
  if (own !== undefined) lines.unshift([isUnprepared ? 'prepare' : 'own', own.id]);
  writeOrder(host, unit, lines);
}

/**
 * Orders fresh overlays of these releases for a rehearsal. Its own unit has another root and shares its streams with
 * every command, so a second unit mounts them. Returns the text of that one, and the settings of the first. Throws
 * errno errors.
 */
export function orderFreshOverlays(
  host: Host,
  taskId: string,
  releases: string[],
): { name: string; text: string; settings: string } {
  const { paths } = host;
  const unit = `copy-${taskId}`;
  const name = `claudecluster-overlays-${taskId}@${paths.name}.service`;
  const lineOf = (release: string): OrderLine => ['other', idOf({ release, secrets: '', owner: runOwner(taskId) })];
  writeOrder(host, unit, releases.map(lineOf));
  const text = `[Unit]
Description=%i: overlays of a rehearsal (claudecluster)
StopWhenUnneeded=yes
CollectMode=inactive-or-failed
[Service]
Type=oneshot
RemainAfterExit=yes
DynamicUser=yes
User=cct-%i
ExecStart=${commandOf(paths, 'up', unit)}
ExecStopPost=-${commandOf(paths, 'down', unit)}
ExecStopPost=-+/usr/bin/rm -f ${overlayOrderFile(paths, unit)}
`;
  const bind = `BindPaths=${join(hostViewsOf(paths.name), unit)}:${viewsInUnit}`;
  return { name, text, settings: `[Unit]\nRequires=${name}\nAfter=${name}\n[Service]\n${bind}\n` };
}
