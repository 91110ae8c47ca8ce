/** Answers load balancers from the host's files, without the daemon. It ends when `services.listen` is removed. */

import { createSystemdHost } from '../../agent/systemd/host.ts';
import { readBootId } from '../../base/boot.ts';
import { rotationDirOf } from '../../services/readiness-files.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { rootClock as clock, createRootLog } from '../../systemd/program-ports.ts';
import { installedAskedFile } from '../../systemd/service-paths.ts';
import { runReadiness } from '../readiness/server.ts';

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
