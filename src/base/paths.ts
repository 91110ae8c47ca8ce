/**
 * The shared paths on a node's disk (see docs/internals/storage.md). The guard uses it, so it imports only node:path.
 */
import { join } from 'node:path';

export interface NodePaths {
  base: string;
  /** Symlink to the installed release, releases/<hash>. */
  dist: string;
  /** Symlink to the known-good release, only during a trial. */
  distBak: string;
  releases: string;
  /** On installed hosts: the Node.js runtimes that releases name, by hash. */
  runtimes: string;
  trial: string;
  /** trial.json after a rollback claimed it by rename. The switch of dist may still be pending. */
  trialEnding: string;
  /** The probation file, and its name after a rollback claimed it. */
  probation: string;
  probationEnding: string;
  /** The signing keys that this node trusts (release/signed/). */
  trustedKeys: string;
  signedSerials: string;
  data: string;
  /** Highest epoch seen. */
  epoch: string;
  /** The last rollback: a RollbackView as JSON. */
  lastRollback: string;
  /** The directory of the audit log, and its write lock. */
  audit: string;
  auditLock: string;
  /** Files of one boot, which may be lost at any time: sockets, healthy marker, last exit. */
  run: string;
  healthy: string;
  lastExit: string;
  supervisorSocket: string;
  /** The socket on which the daemon answers cluster queries of node commands. */
  nodeSocket: string;
  commandLock: string;
  log: string;
  daemonLog: string;
}

export function nodePaths(base: string): NodePaths {
  // The daemon asks many times a second.
  if (lastPaths?.base !== base) lastPaths = pathsBelow(base);
  return lastPaths;
}

let lastPaths: NodePaths | undefined;

function pathsBelow(base: string): NodePaths {
  const run = join(base, 'run');
  const top = run.slice(0, -'run'.length);
  const data = `${top}data`;
  const log = `${top}log`;
  return {
    base,
    dist: `${top}dist`,
    distBak: `${top}dist.bak`,
    releases: `${top}releases`,
    runtimes: `${top}runtimes`,
    trial: `${top}trial.json`,
    trialEnding: `${top}trial.ending.json`,
    probation: `${top}probation.json`,
    probationEnding: `${top}probation.ending.json`,
    trustedKeys: `${top}trusted-keys.json`,
    signedSerials: `${top}signed-serials.json`,
    data,
    epoch: `${data}/epoch.json`,
    lastRollback: `${data}/last-rollback.json`,
    audit: `${data}/audit`,
    auditLock: `${run}/audit.lock`,
    run,
    healthy: `${run}/healthy.json`,
    lastExit: `${run}/last-exit.json`,
    supervisorSocket: `${run}/supervisor.sock`,
    nodeSocket: `${run}/node.sock`,
    commandLock: `${run}/verb.lock`,
    log,
    daemonLog: `${log}/daemon.log`,
  };
}

/** Whether a file's or a URL's path is `top` or lies below it, by whole segments. `top` has no trailing slash. */
export const isWithin = (path: string, top: string): boolean => `${path}/`.startsWith(`${top}/`);
