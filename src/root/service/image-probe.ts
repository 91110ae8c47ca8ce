/** Runs the probe for images with a service's user, sandbox and drop-ins. The host need not have the service yet. */

import { randomBytes } from 'node:crypto';
import { rmSync } from 'node:fs';
import { readTextOrNull } from '../../base/files.ts';
import { bypassWorks } from '../../services/network.ts';
import type { ProbeResult } from '../../services/service-host.ts';
import { readUnitTemplate, settings, type UnitHost, unitFile, writeUnit } from './derived-unit.ts';
import { imageSandbox } from './mounts.ts';

/** A plan changes nothing, so the probe starts none of an operator's commands or units, and leaves no directory. */
const effects = settings(
  [
    'Exec(?:Condition|Start|Stop)\\w*|(?:Condition|Assert)\\w+|SuccessExitStatus|RemainAfterExit',
    'Wants|Requires|Requisite|BindsTo|Upholds|Conflicts|After|Before|On(?:Failure|Success)|(?:Failure|Success)Action',
    '(?:State|Runtime|Cache|Logs|Working)Directory',
  ].join('|'),
);

/** `reason` is '' if the service can run an image. Throws ClusterError 'service-manager' and errno errors. */
export async function probeImageUnit(host: UnitHost, hasOwnNetwork: boolean): Promise<ProbeResult> {
  const { paths, systemctl } = host;
  // systemd reads a unit with a new name without a reload.
  const unit = `claudecluster-probe-${randomBytes(8).toString('hex')}@${paths.name}.service`;
  const output = `${paths.runDir}.probe`;
  const complete = await readUnitTemplate(host);
  const sandbox = complete(imageSandbox({ hasOwnNetwork }).join('\n'))
    .replace(effects, '')
    .replace('BindReadOnlyPaths=/var/lib/claudecluster/', 'BindReadOnlyPaths=-/var/lib/claudecluster/');
  try {
    writeUnit(host, unit, sandbox + formatProbe(output, hasOwnNetwork));
    const hasPassed = await systemctl(['start', unit]).then(
      () => true,
      () => false,
    );
    if (hasPassed) return { reason: '', ...(readTextOrNull(output) === bypassWorks && { hasBypass: true }) };
    const unstarted = `the probe did not run; see journalctl -u 'claudecluster-probe-*@${paths.name}.service'`;
    return { reason: readTextOrNull(output)?.slice(0, 300) || unstarted };
  } finally {
    for (const file of [unitFile(paths, unit), output]) rmSync(file, { force: true });
  }
}

/** Its directory is in memory, so that a full disk does not read as a host without images. */
const formatProbe = (output: string, hasOwnNetwork: boolean): string => `
[Unit]
Description=%i: probe for images (claudecluster)
CollectMode=inactive-or-failed
[Service]
Type=oneshot
ExecStart=/usr/lib/claudecluster/node --v8-pool-size=1 /usr/lib/claudecluster/image-probe.js${hasOwnNetwork ? ' network' : ''}
RuntimeDirectory=claudecluster-probe-%i
StandardOutput=file:${output}
StandardError=journal
`;
