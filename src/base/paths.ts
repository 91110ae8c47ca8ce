/** The shared paths on a node's disk (see docs/architecture.md). The guard uses it, so it imports only node:path. */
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
  const run = join(base, 'run');
  const data = join(base, 'data');
  const log = join(base, 'log');
  return {
    base,
    dist: join(base, 'dist'),
    distBak: join(base, 'dist.bak'),
    releases: join(base, 'releases'),
    runtimes: join(base, 'runtimes'),
    trial: join(base, 'trial.json'),
    trialEnding: join(base, 'trial.ending.json'),
    probation: join(base, 'probation.json'),
    probationEnding: join(base, 'probation.ending.json'),
    trustedKeys: join(base, 'trusted-keys.json'),
    signedSerials: join(base, 'signed-serials.json'),
    data,
    epoch: join(data, 'epoch.json'),
    lastRollback: join(data, 'last-rollback.json'),
    audit: join(data, 'audit'),
    auditLock: join(run, 'audit.lock'),
    run,
    healthy: join(run, 'healthy.json'),
    lastExit: join(run, 'last-exit.json'),
    supervisorSocket: join(run, 'supervisor.sock'),
    nodeSocket: join(run, 'node.sock'),
    commandLock: join(run, 'verb.lock'),
    log,
    daemonLog: join(log, 'daemon.log'),
  };
}
