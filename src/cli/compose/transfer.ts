/** Copies releases to this host with rsync, for `node stage`, the supervisor and `dev up`. */
import { rsync, sandboxedRsync } from '../../adapters/rsync/index.ts';
import type { HostNodeCommands } from '../../agent/systemd/host-commands.ts';
import type { NodeConfig } from '../../config/node.ts';
import { findIntactRelease } from '../../release/install.ts';
import { hasRuntime, isRuntimeImported } from '../../release/runtime.ts';
import {
  importDirectory,
  importWithRuntime,
  type Staged,
  type StageOptions,
  stageRelease,
  stageRuntime,
} from '../../release/stage.ts';
import { releasePath } from '../../release/store.ts';
import { removeTree } from '../../release/tree.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { rsyncUnits } from '../../systemd/sandboxed-jobs.ts';

export function stageHere(options: Omit<StageOptions, 'transfer'>): Promise<Staged> {
  return stageRelease({ transfer: rsync, ...options });
}

/** Fetches a release and its Node.js runtime into the daemon's directory. The root helper imports them from there. */
export async function stageForRoot(
  options: Omit<StageOptions, 'transfer' | 'onVerified'> & { store: string },
  root: Pick<HostNodeCommands, 'importRelease' | 'importRuntime'>,
): Promise<Staged> {
  const { base, store, hash, admit } = options;
  const transfer = sandboxedRsync(rsyncUnits(hostPaths()));
  const fetchRuntime = (dir: string, signal = options.signal, isPresent = hasRuntime): Promise<void> =>
    stageRuntime({ ...options, transfer, ...(signal && { signal }) }, dir, root.importRuntime, isPresent);
  const importAsRoot = (dir: string): Promise<void> =>
    importWithRuntime(
      () => root.importRelease(hash),
      () => fetchRuntime(dir),
    );
  const existing = await findIntactRelease(store, hash, admit);
  if (existing !== null) {
    // Root verifies the runtime. It has just read it if the release was pushed to this host.
    await importAsRoot(existing.path);
    return { version: existing.version, bytesTransferred: 0, alreadyThere: true, durationMs: 0 };
  }
  // The self-test must not have access to this node's keys, so the root helper runs it without privileges.
  const onVerified = (dir: string, signal: AbortSignal): Promise<void> => fetchRuntime(dir, signal, isRuntimeImported);
  const staged = await stageRelease({ ...options, transfer, onVerified });
  try {
    await importAsRoot(releasePath(base, hash));
  } finally {
    await removeTree(releasePath(base, hash));
  }
  return { ...staged, alreadyThere: false };
}

export function importHere(base: string, dir: string, reserveBytes?: number): Promise<Staged> {
  return importDirectory({ transfer: rsync, base, dir, reserveBytes });
}

/** Like `importHere`, but respects the node's disk reserve. */
export function importerOf({ diskReserveBytes }: Pick<NodeConfig, 'diskReserveBytes'>): typeof importHere {
  return (base, dir) => importHere(base, dir, diskReserveBytes);
}
