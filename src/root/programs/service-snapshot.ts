/** `service-snapshot.js NAME:ID` runs as root, and conducts one task of a service's snapshots, or its rounds. SIGTERM aborts it. */

import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readBootId } from '../../base/boot.ts';
import { orElse } from '../../base/files.ts';
import { keepHeapSmall } from '../../base/small-heap.ts';
import { conductRounds } from '../../guard/rounds/conduct.ts';
import { readProcess } from '../../guard/service/files.ts';
import { conductTask } from '../../guard/snapshots/conduct.ts';
import type { ConductorDeps } from '../../guard/snapshots/ports.ts';
import { rehearsalJob } from '../../ports/rehearsal.ts';
import { defaultPushBytesMax } from '../../release/disk-space.ts';
import { byKind } from '../../services/databases.ts';
import { installedPath, nodeVariables } from '../../services/environment.ts';
import { createProcessFinder } from '../../services/inner-network.ts';
import { packagedKeeper } from '../../services/network.ts';
import { dataPlaceOf, readMountTables } from '../../systemd/data-place.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { logIdentifier } from '../../systemd/journal.ts';
import { createHostDisk, createRootLog, exitWith, rootClock } from '../../systemd/program-ports.ts';
import { installedProxy } from '../../systemd/proxy.ts';
import { hostKeyFile, servicePaths, serviceUnit } from '../../systemd/service-paths.ts';
import { systemctl } from '../../systemd/systemctl.ts';
import { readReleaseRules } from '../release-rules.ts';
import { createSystemdDatabase } from '../service/database.ts';
import { isUntouched } from '../service/derived-unit.ts';
import { withLayerGate } from '../service/layer-gate.ts';
import { unitOf } from '../service/unit-state.ts';
import { createStepRunner } from '../snapshots/run-step.ts';
import { findLastingDropIns, findRunningUnits } from '../snapshots/service-units.ts';
import { storeOf } from '../snapshots/store.ts';
import { roundsId, taskDirectory, taskUnit } from '../snapshots/task-unit.ts';

const host = hostPaths();
const log = createRootLog(host.nodeConfig, rootClock.wallIso);

async function main([service = '', id = '']: string[]): Promise<number> {
  const stopped = new AbortController();
  process.on('SIGTERM', () => stopped.abort());
  const paths = servicePaths(host, service);
  const { base, runDir, envFile, state } = paths;
  const read = (name: string): string => readFileSync(join(taskDirectory(paths, id), name), 'utf8');
  const units = { paths, disk: createHostDisk(), systemctl };
  const rules = readReleaseRules(host.nodeConfig);
  const deps: ConductorDeps = {
    service,
    base,
    runDir,
    envFile,
    state,
    ...dataPlaceOf(paths),
    mountTables() {
      const unit = unitOf(paths, readProcess({ base, runDir, bootId: deps.bootId })?.slot);
      const pid = orElse(() => createProcessFinder()(unit), null);
      return readMountTables(paths, pid === null ? [] : [pid]);
    },
    bootId: readBootId(),
    clock: rootClock,
    disk: units.disk,
    keyFile: hostKeyFile(host),
    proxy: installedProxy(host),
    store: storeOf(paths),
    metaDir: join(taskDirectory(paths, id), 'meta'),
    variables: { ...nodeVariables(host.nodeConfig), PATH: installedPath(host.package) },
    reserveBytes: rules.diskReserveBytes,
    imports: { bytesMax: Math.max(rules.pushBytesMax, defaultPushBytesMax), share: true, copies: 'writable' },
    withLayerGate: (work) => withLayerGate(paths, work),
    keeper: () => packagedKeeper(host.package),
    hostNetwork: read('network'),
    log,
    keepOutput(lines) {
      for (const line of lines) log(line);
      return `journalctl -u ${taskUnit(paths, id)} on that host`;
    },
    logRehearsal({ release, version }, lines) {
      const options = { timeout: 10_000, input: `${lines.join('\n')}\n` };
      spawnSync(join(host.package, 'service-event'), ['mark', service, rehearsalJob, release, version, '0'], options);
      spawnSync('logger', ['--tag', logIdentifier(service, rehearsalJob)], options);
    },
    isConfined: () => isUntouched(paths, serviceUnit(service)),
    findRunning: () => findRunningUnits(units),
    findOperatorFiles: () => findLastingDropIns(paths),
    runStep: createStepRunner(units, id),
    rounds: {
      // The unit waits for a database that is starting.
      start: async () => void (await systemctl(['start', '--no-block', taskUnit(paths, roundsId)])),
      stop: async () => void (await systemctl(['stop', taskUnit(paths, roundsId)])),
    },
    databases: byKind((engine) => {
      const database = createSystemdDatabase(host, units, engine);
      // An idle server of health checks would keep the replaced directory mounted. Its socket starts the next one.
      const stop = async (): Promise<void> => {
        await Promise.all([systemctl(['stop', `claudecluster-check*@${service}.service`]), database.stop()]);
      };
      return { ...database, stop };
    }),
  };
  if (id === roundsId) await conductRounds({ conductorOf: () => deps, log }, stopped.signal);
  else await conductTask(deps, { id, task: JSON.parse(read('task.json')) }, stopped.signal);
  return 0;
}

keepHeapSmall();
exitWith(main((process.argv[2] ?? '').split(':')), (thrown) => log(`the snapshot's task failed: ${String(thrown)}`));
