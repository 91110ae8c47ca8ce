/**
 * What a sandbox is asked to run. Who may connect is the daemon or root, but what they pass on may be anybody's: the sandbox
 * reads it like an enemy's.
 */
import { checkTaskRequest, type TaskRequest } from '../tasks/request.ts';

export interface SandboxRequest extends Pick<TaskRequest, 'argv' | 'cwd' | 'env' | 'timeoutMs'> {
  /** Whether standard input follows. */
  stdin: boolean;
}

const isText = (value: unknown): value is string => typeof value === 'string';
const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

const fields: Record<keyof SandboxRequest, (value: unknown) => boolean> = {
  argv: (value) => Array.isArray(value) && value.every(isText),
  cwd: isText,
  env: (value) => isRecord(value) && Object.values(value).every(isText),
  timeoutMs: (value) => typeof value === 'number',
  stdin: (value) => typeof value === 'boolean',
};

/** Returns the parsed request, or the reason why it is invalid. */
export function parseSandboxRequest(text: string): SandboxRequest | string {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    return 'it is not JSON';
  }
  if (!isRecord(value)) return 'it is not an object';
  for (const [name, given] of Object.entries(value)) {
    if (!Object.hasOwn(fields, name)) return 'it has an unknown field';
    if (!fields[name as keyof SandboxRequest](given)) return `its ${name} is invalid`;
  }
  if (!('argv' in value && 'stdin' in value)) return 'it has no argv or no stdin field';
  const request = value as unknown as SandboxRequest;
  const { stdin: _, ...task } = request;
  try {
    checkTaskRequest(task);
  } catch (error) {
    return (error as Error).message;
  }
  return request;
}
