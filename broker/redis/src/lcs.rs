//! `LCS`: the longest common subsequence of two strings. Among several of that length, it finds the one that Redis finds.

use bytes::Bytes;

use crate::elements::{is_keyword, parse_int};
use crate::memory::Charge;
use crate::reply::Replies;
use crate::rows::{Done, Halt, KeyRecord, Read, Rows};
use crate::strings::SYNTAX;

/// Redis' default limit for the product of the lengths. The shorter length therefore fits into 16 bits.
const MAX_CELLS: usize = 128 << 20;

/// A contiguous match: its start in each string, and its length.
struct MatchRange {
    first: usize,
    second: usize,
    len: usize,
}

pub(crate) fn lcs(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let (first, second) = (read_string(rows, &args[1])?, read_string(rows, &args[2])?);
    let (mut gives_len, mut gives_runs, mut gives_run_len, mut shortest) = (false, false, false, 0);
    let mut options = args[3..].iter();
    while let Some(option) = options.next() {
        match option {
            _ if is_keyword(option, "len") => gives_len = true,
            _ if is_keyword(option, "idx") => gives_runs = true,
            _ if is_keyword(option, "withmatchlen") => gives_run_len = true,
            _ if is_keyword(option, "minmatchlen") => shortest = parse_int(options.next().ok_or(SYNTAX)?)?,
            _ => return Err(SYNTAX.into()),
        }
    }
    if gives_len && gives_runs {
        return Err("ERR If you want both the length and indexes, please just use IDX.".into());
    }
    if (first.len() + 1).saturating_mul(second.len() + 1) > MAX_CELLS {
        return Err("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len".into());
    }
    let _table = Charge::of((first.len() + 1) * (second.len() + 1) * size_of::<u16>())?;
    let mut runs = find_match_ranges(&first, &second);
    let len = runs.iter().map(|run| run.len as i64).sum();
    if gives_len {
        out.number(len);
    } else if gives_runs {
        runs.retain(|run| run.len as i64 >= shortest);
        out.map(2);
        out.bulk(b"matches");
        out.array(runs.len());
        runs.iter().for_each(|run| run.write(gives_run_len, out));
        out.bulk(b"len");
        out.number(len);
    } else {
        let parts = runs.iter().rev().map(|run| &first[run.first..][..run.len]);
        out.bulk(&parts.collect::<Vec<_>>().concat());
    }
    Ok(())
}

impl MatchRange {
    fn write(&self, with_len: bool, out: &mut Replies) {
        out.array(2 + usize::from(with_len));
        for start in [self.first, self.second] {
            out.array(2);
            out.number(start as i64);
            out.number((start + self.len - 1) as i64);
        }
        if with_len {
            out.number(self.len as i64);
        }
    }
}

fn read_string(rows: &mut dyn Rows, key: &Bytes) -> Result<Bytes, Halt> {
    match rows.find(key, Read::Rests)? {
        Some(KeyRecord::String(row)) => Ok(row.value),
        Some(KeyRecord::Head(_)) => Err("ERR The specified keys must contain string values".into()),
        None => Ok(Bytes::new()),
    }
}

/// The runs of the subsequence, from the last to the first.
fn find_match_ranges(first: &[u8], second: &[u8]) -> Vec<MatchRange> {
    let width = second.len() + 1;
    // The length of the subsequence for each pair of prefixes.
    let mut lengths = vec![0_u16; (first.len() + 1) * width];
    for (row, one) in first.iter().enumerate() {
        for (column, other) in second.iter().enumerate() {
            let diagonal = row * width + column;
            lengths[diagonal + width + 1] = match one == other {
                true => lengths[diagonal] + 1,
                false => lengths[diagonal + 1].max(lengths[diagonal + width]),
            };
        }
    }
    let (mut row, mut column, mut runs) = (first.len(), second.len(), Vec::<MatchRange>::new());
    while row > 0 && column > 0 {
        if first[row - 1] == second[column - 1] {
            let continued = runs.pop_if(|run| (run.first, run.second) == (row, column));
            (row, column) = (row - 1, column - 1);
            runs.push(MatchRange {
                first: row,
                second: column,
                len: continued.map_or(0, |run| run.len) + 1,
            });
        } else if lengths[(row - 1) * width + column] > lengths[row * width + column - 1] {
            row -= 1;
        } else {
            column -= 1;
        }
    }
    runs
}
