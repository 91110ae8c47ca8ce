/** Resolves node names to addresses, and hash prefixes to build hashes. */
import { checkHashBeginning, isBuildHash, wholeHash } from '../base/build-hash.ts';
import { ClusterError } from '../errors.ts';
import type { Context } from '../front/context.ts';

/** Looks up the address of a node name. Returns an address unchanged. */
export async function addressOf(ctx: Context, file: string, from: string): Promise<string> {
  if (/:\d{1,5}$/.test(from)) return from;
  const session = await ctx.connect(file);
  try {
    const { nodes } = await session.control.status();
    const node = nodes.find(({ nodeId }) => nodeId === from);
    if (node) return node.address;
    throw new ClusterError('usage', `no node is called ${from}`, {
      seen: nodes.map(({ nodeId }) => nodeId).join(', '),
      wanted: '--from with a node name or host:port',
    });
  } finally {
    await session.close();
  }
}

/** Resolves a hash prefix against the releases of the source node. */
export async function hashOn(ctx: Context, file: string, from: string, given: string): Promise<string> {
  if (isBuildHash(checkHashBeginning(given, 'HASH'))) return given;
  const session = await ctx.connect(file);
  try {
    const { nodes } = await session.control.status();
    const source = nodes.find(({ nodeId, address }) => nodeId === from || address === from)?.nodeId ?? from;
    const rows = await session.control.listReleases();
    const there = rows.filter((row) => row.onNodes.includes(source)).map((row) => row.buildHash);
    return wholeHash(given, there, `on ${source}`);
  } finally {
    await session.close();
  }
}

/** Resolves a hash prefix against the releases on this host. */
export async function hashHere(base: string, given: string): Promise<string> {
  checkHashBeginning(given, 'HASH');
  const { releaseHashes } = await import('../release/store.ts');
  return wholeHash(given, await releaseHashes(base), "on this node's disk");
}
