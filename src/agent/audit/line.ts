/**
 * One line of a node's audit log: the request, the caller and the outcome. Each line contains the hash of the previous
 * one, so any change or removal is detectable (design/access.md). Pure.
 */
import { createHash } from 'node:crypto';
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';

export interface AuditEvent {
  /** `role/name` of the caller's certificate; '' for a caller without one, such as a joining host. */
  who: string;
  /** SHA-256 of that certificate, hex. */
  fingerprint: string;
  /** address:port, or 'this host' for a command that was run locally. */
  peer: string;
  method: string;
  /** Describes the request. It never contains an environment, standard input or a secret. */
  what: string;
  /** 'begun', 'done', or the failure: an error code, 'exit N' of a command, or 'cancelled'. */
  outcome: string;
  /** The error message. */
  why?: string;
  /** An id shared by the lines for the start and the end of one call. */
  call?: string;
  /** How often this refusal was repeated since `since`. The first occurrence has its own line. */
  times?: number;
  since?: string;
}

/** Identifies a line and all earlier ones: its number, and its SHA-256 without the newline. */
export const auditHeadSchema = z.object({ seq: z.int().min(1), hash: z.string().regex(/^[0-9a-f]{64}$/) });
export type AuditHead = z.infer<typeof auditHeadSchema>;

const text = z.string();
export const auditLineSchema = z.looseObject({
  seq: z.int().min(1),
  at: text,
  prev: text,
  /** The previous line is incomplete because of a power failure or a full disk. */
  torn: z.literal(true).optional(),
  /** Rotation removed the lines up to this number. */
  dropped: z.int().min(0).optional(),
  who: text,
  fingerprint: text,
  peer: text,
  method: text,
  what: text,
  outcome: text,
});
export type AuditLine = z.infer<typeof auditLineSchema> & AuditEvent;

/** The `prev` value of the first line. */
export const noHash = '0'.repeat(64);
/** The maximum number of characters per field, so that a caller cannot fill the disk. */
const maxFieldChars = 500;

export function hashOfLine(line: string): string {
  return createHash('sha256').update(line).digest('hex');
}

/** Returns null for an invalid line. */
export function parseLine(line: string): AuditLine | null {
  const parsed = parseAs(line, auditLineSchema);
  return 'value' in parsed ? (parsed.value as AuditLine) : null;
}

/** Formats the line that follows `before`, without the newline. */
export function lineAfter(
  before: AuditHead | null,
  event: AuditEvent,
  more: { at: string; torn?: true; dropped?: number },
): string {
  const clipped = Object.entries(event).map(([name, value]) => [name, typeof value === 'string' ? clip(value) : value]);
  const { at, ...notes } = more;
  return JSON.stringify({
    seq: (before?.seq ?? 0) + 1,
    at,
    prev: before?.hash ?? noHash,
    ...notes,
    ...Object.fromEntries(clipped),
  });
}

const clip = (value: string): string => (value.length <= maxFieldChars ? value : `${value.slice(0, maxFieldChars)}…`);
