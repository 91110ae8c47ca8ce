import { expect, it } from 'vitest';
import { ownerOf } from './unit-counters.ts';

it.each([
  ['claudecluster-service@shop.service', 'shop', 'web'],
  ['claudecluster-process-web.2@shop-staging.service', 'shop-staging', 'web'],
  ['claudecluster-process-run-mail.12@shop.service', 'shop', 'run-mail'],
  ['claudecluster-postgres@shop.service', 'shop', 'postgres'],
  ['claudecluster-run-0123456789abcdef@shop.service', 'shop', '(jobs)'],
  ['claudecluster-build-0123456789abcdef@shop.service', 'shop', '(builds)'],
  ['claudecluster-snapshot@shop:0123456789abcdef.service', 'shop', '(snapshots)'],
  ['legacy.service', 'blog', 'web'],
  ['claudecluster-queue@shop.service', undefined, 'claudecluster'],
  ['claudecluster-proxy.service', undefined, 'proxy'],
  ['sshd@7-192.0.2.1:22.service', undefined, 'sshd.service'],
  [`docker-${'ab'.repeat(32)}.scope`, undefined, 'docker.scope'],
])('the unit %s counts for the service %s as %s', (unit, service, process) => {
  expect(ownerOf(unit, new Map([['legacy.service', 'blog']]))).toEqual({ service, process });
});
