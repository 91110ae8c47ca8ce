import { expect, it } from 'vitest';
import { shortenStackTraces } from './stack-traces.ts';

const times = (count: number, text: string): string[] =>
  Array.from({ length: count }, (_, at) => text.replace('#', String(at)).split('\n')).flat();

it.each([
  ['Ruby', "note.rb:1:in `<top (required)>': undefined method `x' for `y'", "\tfrom /gems/puma.rb:#:in `run'"],
  ['Ruby 3.4', "note.rb:1:in '<main>': no database (RuntimeError)", "\tfrom /gems/puma.rb:#:in 'Puma::CLI#run'"],
  ['Java', 'java.lang.IllegalStateException: no database', '\tat shop.Main.run(Main.java:#)'],
  ['Python', 'KeyError: DB', '  File "arbiter.py", line #, in run\n    self.manage_workers()'],
])('keeps the error and both ends of each long stack trace of %s', (_, error, frame) => {
  const trace = times(50, frame);
  const short = [...trace.slice(0, 3), `    ... ${trace.length - 6} more lines`, ...trace.slice(-3)];
  expect(shortenStackTraces([...trace, error, ...trace])).toEqual([...short, error, ...short]);
});

it('keeps a short stack trace, and indented lines that are no trace', () => {
  const lines = ['Error: no database', ...times(7, '    at run (server.js:#:1)'), ...times(20, '    field#: 1')];
  expect(shortenStackTraces(lines)).toEqual(lines);
});
