/** Lets a client find out whether a node runs a release that is too old for it (base/previous-release.ts). */
import { z } from 'zod';
import { parseOrNull } from '../base/parse-as.ts';
import { isUnsupportedVersion, previousRelease, upgradeThroughError } from '../base/previous-release.ts';
import { asClusterError, type ClusterError } from '../errors.ts';
import type { Channel } from './channel.ts';
import { isUnknownCall } from './errors.ts';
import { clusterReaders, type Role } from './identity.ts';
import type { Proto } from './proto.ts';

/** Returns the refusal of the channel's node, or null if it is supported or does not tell. Never rejects. */
export type ReleaseCheck = (channel: Channel) => Promise<ClusterError | null>;

/** A node whose health check hangs must still be able to answer `status`. */
const limits = { timeoutMs: 3_000 };

const healthSchema = z.object({ nodeId: z.string(), release: z.object({ version: z.string() }) });
const targetsSchema = z.array(z.looseObject({}));

/** Each node is asked until it has answered once. */
export function createReleaseCheck(proto: Proto, role: Role): ReleaseCheck {
  const findOld = clusterReaders.includes(role) ? findOldByHealth : findOldByTargets;
  const asked = new Map<Channel, Promise<string | null>>();
  return async (channel) => {
    try {
      const seen = await asked.getOrInsertComputed(channel, () => findOld(proto, channel));
      return seen === null ? null : upgradeThroughError(seen);
    } catch {
      // The request itself reports why the node does not answer.
      asked.delete(channel);
      return null;
    }
  };
}

/** The health check needs no quorum, and every release has it. */
async function findOldByHealth(proto: Proto, channel: Channel): Promise<string | null> {
  const { json } = await channel.unary(proto.agent.HealthCheck, { releaseOnly: true }, limits);
  const health = parseOrNull(json, healthSchema);
  if (health === null || !isUnsupportedVersion(health.release.version)) return null;
  return `${health.nodeId} runs ${health.release.version}`;
}

/** An app-deployer may not see versions, but the targets have a field for each protocol that the node knows. */
async function findOldByTargets(proto: Proto, channel: Channel): Promise<string | null> {
  const seen = `${channel.address} runs a release before ${previousRelease.version}`;
  try {
    const { json } = await channel.unary(proto.cluster.ListTargets, {}, limits);
    const targets = parseOrNull(json, targetsSchema) ?? [];
    return targets.every((target) => `outdatedFor${previousRelease.protocol}` in target) ? null : seen;
  } catch (thrown) {
    if (isUnknownCall(asClusterError(thrown))) return seen;
    throw thrown;
  }
}
