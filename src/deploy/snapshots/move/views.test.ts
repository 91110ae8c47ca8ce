import { expect, it } from 'vitest';
import type { NodeInfo } from '../../../ports/membership.ts';
import { dataNotes } from '../../2-preflight/data-notes.ts';
import { type Definition, newDefinition } from '../../model/definition.ts';
import type { LeftCopy, Move, Moves } from './state.ts';
import { viewMove } from './views.ts';

const at = (minute: number): string => `2026-02-17T15:0${minute}:00.000Z`;

function definitionWith(latest: Partial<Move>, more: Partial<Moves> = {}): Definition {
  const move: Move = {
    ...{ id: 'ab', from: 'h1', to: 'h2', services: ['shop'], stopped: [], by: 'ann', why: '', next: '' },
    ...{ startedAt: at(0), phase: 'moved', generation: 0, targetSeals: {}, deployments: {} },
    ...latest,
  };
  return { ...newDefinition('shop', at(0), null), move: { latest: move, formerHosts: [], copies: [], ...more } };
}

const copyOn = (nodeId: string, state: LeftCopy['state'], path: string | null = null): LeftCopy => ({
  ...{ id: 'ab', nodeId, state, path },
  ...{ at: at(0), release: null },
});

it('a service that its move has stopped is not shown as stopped, and a long pause becomes overdue', () => {
  const paused = { ...definitionWith({ phase: 'sealing', pausedAt: at(4) }), stopped: true };
  expect(viewMove(paused, at(5))).toMatchObject({ stopped: false, move: { pause: 'expected' } });
  expect(viewMove(paused, at(8)).move?.pause).toBe('overdue');
});

it('a service that a user has stopped stays so in the view of its move', () => {
  const view = viewMove(definitionWith({ phase: 'sealing', stopped: ['shop'] }), at(1));
  expect([view.stopped, view.move?.pause]).toEqual([undefined, undefined]);
});

it('only hosts with a whole old copy count as keeping old data', () => {
  const copies = [copyOn('h1', 'sealed'), copyOn('h2', 'old'), copyOn('h3', 'partial'), copyOn('h4', 'old', '/old')];
  expect(viewMove(definitionWith({}, { copies }), at(1)).oldDataOn).toEqual(['h1', 'h4']);
});

it('the notes of a moved service do not advise its former host, and offer the old copy once its host is gone', () => {
  const moves: Partial<Moves> = {
    formerHosts: [{ nodeId: 'h1', state: 'forwards' }],
    copies: [copyOn('h1', 'sealed')],
  };
  const hosts = { names: ['h2'], roles: [], byData: true as const };
  const definition = { ...definitionWith({}, moves), current: 'a'.repeat(64), hosts };
  const notesAmong = (...names: string[]) =>
    dataNotes(
      definition,
      names.map((nodeId) => ({ nodeId }) as NodeInfo),
    );
  expect(notesAmong('h1', 'h2')).toEqual([]);
  expect(notesAmong('h1', 'h2', 'h3').join()).toContain('services move shop --to h3');
  expect(notesAmong('h1').join()).toContain('services move shop --to h1 --accept-loss');
});
