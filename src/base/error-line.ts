/** How an error goes from one process to another through a stream that people read, too: a line of JSON. Pure. */
import { ClusterError, type ErrorDetail, errorCodes } from '../errors.ts';

/** Serialises an error with its code as one JSON line for stderr. `errorIn` parses it. */
export function errorLine(error: ClusterError): string {
  return `${JSON.stringify(error)}\n`;
}

/** Maximum number of evidence lines. */
const evidenceMost = 10;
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
    detail.evidence = evidence.filter((one) => typeof one === 'string').slice(-evidenceMost);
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
