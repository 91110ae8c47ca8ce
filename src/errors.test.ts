import { describe, expect, it } from 'vitest';
import { type ErrorMeaning, errorCodes, errorMeanings, isTransient } from './errors.ts';

const of = (meaning: ErrorMeaning): string[] => errorCodes.filter((code) => errorMeanings[code] === meaning);

describe('the retry class of error codes', () => {
  it('lists exactly the codes that are transient, blocking, superseded, for an operator, or internal', () => {
    expect(of('passing')).toEqual(['not-leader', 'no-leader', 'unavailable']);
    expect(of('held-up')).toEqual(['denied', 'disk']);
    expect(of('superseded')).toEqual(['stale-epoch']);
    expect(of('operator')).toEqual(['operator-needed']);
    expect(of('fault')).toEqual(['internal']);
    expect(errorCodes.filter(isTransient)).toEqual(of('passing'));
  });
});
