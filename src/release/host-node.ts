/**
 * Says which of the package's two versions of Node.js a release gets on a host without its own (design/hosts.md). The
 * hash covers the choice, so it follows the release through rollbacks, moves and restores. It is not in service.json,
 * because 0.9.0 refuses unknown keys there, and a cluster could then not return to that version.
 */
import { isRecord } from '../base/strict-fields.ts';
import type { Platform } from '../ports/membership.ts';
import { invalidFieldIn, metadataDir, readMetadata } from './metadata.ts';

export type NodeMajor = 24 | 26;

/** It has `{ "major": 26 }`. A release without it gets 24. */
export const hostNodeFile = `${metadataDir}/node.json`;

/** Throws ClusterError 'release-invalid'. */
export function readNodeMajor(releaseDir: string): NodeMajor {
  const value = readMetadata(releaseDir, hostNodeFile);
  if (value === undefined) return 24;
  if (isRecord(value) && value.major === 26) return 26;
  throw invalidFieldIn(hostNodeFile, 'major');
}

/** The version of the `node` that such a release finds on a host, or undefined if it finds none. */
export const nodeOn = ({ node, node26 = node }: Platform, major: NodeMajor): string | undefined =>
  major === 26 ? node26 : node;
