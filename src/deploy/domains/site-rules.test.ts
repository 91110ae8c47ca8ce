import { describe, expect, it } from 'vitest';
import type { NodeInfo } from '../../ports/membership.ts';
import type { SealedCertificate, Site } from '../../ports/proxy.ts';
import type { InstanceSummary } from '../../ports/services.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { type Definition, newDefinition } from '../model/definition.ts';
import { noSite } from './plan-sites.ts';
import {
  type Attempt,
  type AttemptFacts,
  chooseSite,
  isAbandoned,
  judgeSite,
  planSend,
  type SendOptions,
  type ServiceSites,
  type SiteFacts,
} from './site-rules.ts';

const domain = 'shop.test';
const digest = '1'.repeat(16);
const certificate = { domain, id: 'c1' } as SealedCertificate;
const site: Site = { ...noSite, digest, domains: [domain], certificates: [certificate] };
const nowMs = 1_000;

function nodeOf(shop: Partial<InstanceSummary> | null, change: Partial<NodeInfo> = {}): NodeInfo {
  const services = shop && { shop: { release: 'a'.repeat(64), version: '1', state: 'healthy', ...shop } };
  return {
    nodeId: 'n1',
    status: 'active',
    protocol: { min: 1, max: 8 },
    ...(services && { services }),
    ...change,
  } as NodeInfo;
}

function attemptOf(change: Partial<Attempt> = {}): Attempt {
  return Object.freeze({ digest, isStored: true, missing: [], count: 1, firstMs: 0, nextMs: nowMs + 1, ...change });
}

const factsOf = (change: Partial<SiteFacts>): SiteFacts => ({
  wanted: site,
  reported: undefined,
  attempt: undefined,
  nowMs,
  ...change,
});

describe('the leader', () => {
  const definition = { ...newDefinition('shop', '', null), domains: [domain] };
  const elsewhere = { sites: new Map<string, Site>() };
  const deploying = { ...elsewhere, definition: { ...definition, running: { id: 'd1' } } as Definition };

  it.each<[string, Partial<ServiceSites>, NodeInfo, string]>([
    ['gives a host its site', {}, nodeOf({}), 'serve'],
    ['leaves a host alone that has the site of an unknown release', {}, nodeOf({ site: { digest } }), 'leave-alone'],
    ['removes the site of a service that needs none', { sites: null }, nodeOf({}), 'remove'],
    ['lets a former host serve while it has an instance', elsewhere, nodeOf({}), 'leave-alone'],
    ['removes a site with `access` from a former host', { ...elsewhere, hasAccess: true }, nodeOf({}), 'remove'],
    ['removes the site of a retired instance', elsewhere, nodeOf({ release: emptyRelease }), 'remove'],
    ['waits for the trial of a retirement', elsewhere, nodeOf({ release: emptyRelease, onTrial: true }), 'leave-alone'],
    ['waits for a deployment that may give the node an instance', deploying, nodeOf(null), 'leave-alone'],
  ])('%s', (_, change, node, kind) => {
    const service = {
      definition,
      sites: new Map([['n1', site]]),
      portRule: null,
      hasAccess: false,
      generation: 0,
    };
    expect(chooseSite({ ...service, ...change }, node).kind).toBe(kind);
  });

  it.each<[string, Partial<AttemptFacts>, boolean]>([
    ['keeps an attempt for an online host', {}, false],
    ['keeps an attempt until its retry is due', { node: undefined, nowMs }, false],
    ['forgets an attempt for a node that has left', { node: undefined }, true],
    ['forgets an attempt for an offline node', { node: nodeOf({}, { status: 'offline' }) }, true],
    ['forgets the removal of a site that is gone', { isPlanned: false }, true],
    [
      'keeps the removal of a site that is still there',
      { isPlanned: false, node: nodeOf({ site: { digest } }) },
      false,
    ],
  ])('%s', (_, change, abandoned) => {
    const facts = { service: 'shop', node: nodeOf({}), isPlanned: true, nowMs: nowMs + 1 };
    expect(isAbandoned(attemptOf(), { ...facts, ...change })).toBe(abandoned);
  });
});

describe('a site', () => {
  const reported = { digest };
  const withPeer = (ca: string, until: string): Partial<SiteFacts> => ({
    wanted: { ...site, acceptFrom: ['n2'] },
    reported: { digest, peer: { ca, until } },
  });

  it.each<[string, string, Partial<SiteFacts>]>([
    ['current', 'the heartbeat shows it', { reported }],
    ['current', 'the host should have none and has none', { wanted: noSite }],
    ['due', 'the host has another one', { reported: { digest: 'other' } }],
    ['due', 'the host lacks a key', { reported: { digest, missing: [domain] } }],
    ['current', 'its peer certificate is good', withPeer('ca', '2031')],
    ['due', 'its peer certificate ends soon', withPeer('ca', '2029')],
    ['due', 'its peer certificate is from another CA', withPeer('old', '2031')],
    ['due', 'another one was sent since the heartbeat', { reported, attempt: attemptOf({ digest: 'other' }) }],
    ['confirmed', 'the heartbeat shows the last attempt', { reported, attempt: attemptOf() }],
    ['retry-later', 'it was just sent', { attempt: attemptOf() }],
    ['due', 'the delay after an attempt has passed', { attempt: attemptOf({ nextMs: nowMs }) }],
  ])('is %s if %s', (kind, _, facts) => {
    expect(judgeSite(factsOf(facts), { ca: 'ca', until: '2030' }).kind).toBe(kind);
  });

  const hasIt = { kind: 'has-it' };
  const sent = (count: number, delayMs: number) => ({ kind: 'send', attempt: { count, nextMs: nowMs + delayMs } });
  const key = { ...certificate, withKey: true };
  it.each<[string, Partial<SiteFacts>, SendOptions, object]>([
    ['is sent to a host without it', {}, {}, sent(1, 5_000)],
    ['is not sent if the heartbeat shows it', { reported }, {}, hasIt],
    ['is sent again on request', { reported }, { again: true }, sent(1, 5_000)],
    ['is not sent if the host has just stored it', { attempt: attemptOf() }, {}, hasIt],
    ['is sent again after a lost response', { attempt: attemptOf({ isStored: false }) }, {}, sent(2, 10_000)],
    ['is sent again to a host that closed it', { attempt: attemptOf({ closed: 'why' }) }, {}, sent(2, 10_000)],
    ['is sent after another one', { reported, attempt: attemptOf({ digest: 'other' }) }, {}, sent(1, 5_000)],
    ['is retried every five minutes at last', { attempt: attemptOf({ count: 9 }) }, { again: true }, sent(10, 300_000)],
    [
      'takes keys along without a longer delay',
      { attempt: attemptOf() },
      { again: true, keys: [key] },
      { ...sent(1, 1), site: { certificates: [key] } },
    ],
  ])('%s', (_, facts, options, plan) => {
    expect(planSend(factsOf(facts), options)).toMatchObject(plan);
  });
});
