import { expect, it } from 'vitest';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { nameComplaint } from '../../services/start-steps.ts';
import { adviceOf, linesBehindFailure } from './result.ts';

const image = { writable: [], data: [], workdir: '/app', port: 80 };
const chown = 'chown: /srv: Invalid argument';
const su = 'su: cannot set groups: Operation not permitted';
const sed = (name: string): string => `sed: couldn't open temporary file /app/dist/sed${name}: Read-only file system`;
const denied = "Error: EROFS: read-only file system, open '/app/log/a'";
const refused = (port: number): string => `telemetry: connect ECONNREFUSED 127.0.0.1:${port}`;

/** @param healthy the output of the release that serves */
function recordOf(kind: string, evidence: string[], healthy: string[] = []): UpdateRecord {
  const survivedSteps = { evidence: healthy.map((text) => nameComplaint(text, image)) };
  const failure = { kind, phase: 'trial', seen: '', evidence };
  return { service: 'shop', failure, deployment: { survivedSteps, settings: { image } } } as unknown as UpdateRecord;
}

it.each<[string, string, string[], string[]?]>([
  ['a chown before an error', 'start', [chown, 'nginx: [emerg] unknown directive "lsiten"']],
  ['a chown of a process that still runs', 'health', [chown]],
  ['a chown of a process that has been healthy', 'stability', ['out of range', chown]],
  ['a chown that the serving release logs too', 'start', [chown], [chown]],
  ['any step before a syntax error', 'start', [su, sed('A'), '  File "a.py", line 3', 'SyntaxError: invalid syntax']],
  ['steps that the serving release logs too', 'start', [su, sed('A'), 'panic: nil map'], [su, sed('B')]],
  ['a connection that the serving release lacks too', 'health', [refused(8126)], [refused(8126)]],
  ['a caught exception that the serving release logs too', 'start', [denied, 'panic: nil map'], [denied]],
  ["a worker's chown before its error", 'start', [chown, 'no queue', 'exit code 1'].map((text) => `w.1: ${text}`)],
])('%s gets no advice', (_, kind, evidence, healthy) => {
  expect(adviceOf(recordOf(kind, evidence, healthy))).toEqual([]);
});

it.each<[string, string, string[], string[], string]>([
  ['a chown that ends a script', 'start', ['starting', chown, chown], [], 'needs root'],
  ['a chown that ends a job', 'job', [chown], [], 'needs root'],
  ['a chown that ends a worker', 'start', [`w.1: ${chown}`, 'w.1: exit code 1'], [], 'needs root'],
  ['a chown of another directory', 'start', [chown, 'chown: /data: Invalid argument'], [chown], 'needs root'],
  ['another step that needs root', 'health', [su, "Error: Can't drop privilege as nonroot user"], [su], 'needs root'],
  ['a denied write after a known chown', 'start', [chown, denied], [chown], 'read-only'],
  ['a known exception that now ends the process', 'start', [denied, '    at open (node:fs:1)'], [denied], 'read-only'],
  [
    'a denied write that leaves a file empty',
    'start',
    [sed('A'), 'SyntaxError: Unexpected end of JSON input'],
    [],
    'read-only',
  ],
  ['a connection to another port', 'health', [refused(8126), refused(6379)], [refused(8126)], '[6379]'],
])('%s gets its advice', (_, kind, evidence, healthy, wanted) => {
  expect(adviceOf(recordOf(kind, evidence, healthy))).toEqual([expect.stringContaining(wanted)]);
});

it('a program that the serving release lacks too explains no failure', () => {
  const tried = '/bin/sh: 1: git: not found';
  expect(linesBehindFailure(recordOf('start', [tried, 'panic: nil map'], [tried]))).toEqual(['panic: nil map']);
});
