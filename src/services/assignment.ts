/** `data/assignment.json`: the leader's latest `Assignment` for this host. */
import { join } from 'node:path';
import { nodeIdPattern } from '../base/address.ts';
import { orElse, readTextOrNull } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import { isPartName } from '../base/service-names.ts';
import { type FieldCheck, fieldsOf, isCount, isRecord, isText } from '../base/strict-fields.ts';
import type { MemberAddress } from '../ports/quorum.ts';
import type { Assignment, ServiceSpec } from '../ports/services.ts';
import { hasProcesses, selectProcesses } from './spec.ts';

export const assignmentFile = (base: string): string => join(nodePaths(base).data, 'assignment.json');

const isMember: FieldCheck = (member) =>
  isRecord(member) &&
  isText(member.nodeId) &&
  nodeIdPattern.test(member.nodeId) &&
  isText(member.host) &&
  /^[\w.:-]{1,253}$/.test(member.host);

export const isMemberList: FieldCheck = (members) =>
  Array.isArray(members) && members.length <= 100 && members.every(isMember);

export const assignmentFields: Record<keyof Assignment, FieldCheck> = {
  epoch: isCount,
  sequence: isCount,
  node: (node) =>
    isRecord(node) &&
    isText(node.nodeId) &&
    nodeIdPattern.test(node.nodeId) &&
    (node.role === 'voter' || node.role === 'worker') &&
    isRecord(node.labels) &&
    Object.values(node.labels).every((value) => isText(value)),
  singletons: (names) => Array.isArray(names) && names.length <= 100 && names.every(isPartName),
  members: (members) => members === undefined || isMemberList(members),
  onlyWeb: (value) => value === undefined || value === true,
};

/** Returns null if the file is missing or corrupt. Throws errno errors. */
export function readAssignment(base: string): Assignment | null {
  const text = readTextOrNull(assignmentFile(base));
  const fields = text === null ? null : fieldsOf(text);
  const isValid = fields !== null && Object.entries(assignmentFields).every(([name, check]) => check(fields[name]));
  return isValid ? (fields as unknown as Assignment) : null;
}

/** The members of a service with `quorum`. Never throws. */
export const readMembers = (base: string): MemberAddress[] => orElse(() => readAssignment(base), null)?.members ?? [];

/** Whether this host runs `web` of the release. Never throws. */
export function isWebHere(base: string, spec: ServiceSpec): boolean {
  if (!hasProcesses(spec)) return true;
  const assignment = orElse(() => readAssignment(base), null);
  return selectProcesses(spec, assignment).web;
}
