/** Answers load balancers from the host's files, without the daemon. It ends when `services.listen` is removed. */
import { readBootId } from '../../../base/boot.ts';
import { hostPaths } from '../../../host/managers/systemd/host-paths.ts';
import { rootClock as clock, createRootLog } from '../../../host/managers/systemd/root-ports.ts';
import { installedAskedFile, rotationDirOf } from '../../readiness/files.ts';
import { runReadiness } from '../../readiness/server.ts';
import { createSystemdHost } from '../host.ts';

const paths = hostPaths();
const log = createRootLog(paths.nodeConfig, clock.wallIso);

runReadiness({
  dir: rotationDirOf(paths.own),
  askedFile: installedAskedFile(paths),
  host: createSystemdHost({ paths, clock }),
  clock,
  bootId: readBootId(),
  log,
  signal: new AbortController().signal,
  exitWhenOff: true,
}).catch((thrown: unknown) => {
  log(`the readiness server failed: ${String(thrown)}`);
  process.exit(1);
});
