/**
 * Recovers errors from the output of another process: keeps the end of that output, and finds a ClusterError that was
 * written there as a JSON line. Pure.
 */
import { ClusterError, type ErrorDetail, errorCodes } from '../errors.ts';

/** Serialises an error with its code as one JSON line for stderr. `errorIn` parses it. */
export function errorLine(error: ClusterError): string {
  return `${JSON.stringify(error)}\n`;
}

/** Maximum number of evidence lines. */
const maxEvidenceLines = 10;
const textFields = ['nodeId', 'seen', 'wanted', 'next'] as const;

function parseError(line: string): ClusterError | null {
  let value: unknown;
  try {
    value = JSON.parse(line);
  } catch {
    return null; // The line is unrelated or truncated. The rest of stderr may still be useful.
  }
  if (typeof value !== 'object' || value === null) return null;
  const fields = value as Record<string, unknown>;
  const code = errorCodes.find((known) => known === fields.code);
  if (code === undefined || typeof fields.message !== 'string') return null;
  const detail: ErrorDetail = {};
  for (const field of textFields) {
    const text = fields[field];
    if (typeof text === 'string') detail[field] = text;
  }
  const { evidence } = fields;
  if (Array.isArray(evidence)) {
    detail.evidence = evidence.filter((one) => typeof one === 'string').slice(-maxEvidenceLines);
  }
  return new ClusterError(code, fields.message, detail);
}

/** The last serialised error in this stderr output, or null. */
export function errorIn(stderr: string): ClusterError | null {
  const lines = stderr.split('\n').filter((line) => line.startsWith('{'));
  return (
    lines
      .reverse()
      .map(parseError)
      .find((error) => error !== null) ?? null
  );
}

/** A bounded buffer for the end of a process's output, where errors usually are. */
export interface Tail {
  add(chunk: Uint8Array): void;
  text(): string;
}

/** Keeps the last `bytesMax` bytes. */
export function createTail(bytesMax: number): Tail {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  return {
    add(chunk) {
      chunks.push(chunk);
      bytes += chunk.length;
      for (let head = chunks[0]; head !== undefined && bytes - head.length >= bytesMax; head = chunks[0]) {
        bytes -= head.length;
        chunks.shift();
      }
    },
    text: () => Buffer.concat(chunks).subarray(-bytesMax).toString('utf8'),
  };
}
