import { expect, it } from 'vitest';
import type { InstanceSummary } from '../../../ports/services.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { type CleanUpFacts, isShown, planCleanUp } from './transfer-inboxes.ts';

const plan = (kind: string, removesInstance = false) => ({ kind, removesInstance });

it.each<[string, Partial<CleanUpFacts>, object]>([
  ['leaves a service alone during a transfer', { isIdle: false }, { kind: 'in-use' }],
  ['removes the inbox and the instance of a service that was never created', {}, plan('remove-inbox', true)],
  ['keeps the instance of a service that the cluster has', { existsInCluster: true }, plan('remove-inbox')],
  ['keeps the instance if the cluster was not asked', { existsInCluster: null }, plan('remove-inbox')],
  ['keeps an instance that has a release', { installed: 'a'.repeat(64) }, plan('remove-inbox')],
  ['asks for no removal without an instance', { installed: null }, plan('remove-inbox')],
  ['leaves the base directory of an instance to the host', { hasSeparateInbox: false }, plan('purge-inbox', true)],
  [
    'removes a base directory that only an upload has made',
    { hasSeparateInbox: false, installed: null },
    plan('remove-inbox'),
  ],
  [
    'keeps the base directory of a service that the cluster has',
    { hasSeparateInbox: false, installed: null, existsInCluster: true },
    plan('purge-inbox'),
  ],
])('the cleanup of transfers %s', (_, facts, wanted) => {
  const orphan = { installed: emptyRelease, existsInCluster: false, isIdle: true, hasSeparateInbox: true };
  expect(planCleanUp({ ...orphan, ...facts })).toEqual(wanted);
});

it.each<[string, Partial<InstanceSummary>, boolean, boolean, boolean]>([
  ['shows the remains of a removed service', {}, false, false, true],
  ['hides an absent instance with an upload', {}, true, false, false],
  ['hides an absent instance that a build has reserved', {}, false, true, false],
  ['shows an instance that is not absent', { state: 'stopped' }, true, true, true],
  ['shows an absent instance with a site', { site: { digest: 'd' } }, true, true, true],
  ['shows an absent instance with a process beside', { beside: { release: 'r', state: 'starting' } }, true, true, true],
])('a heartbeat %s', (_, instance, hasUpload, isReserved, shown) => {
  expect(isShown({ state: 'absent', ...instance }, { hasUpload, isReserved })).toBe(shown);
});
