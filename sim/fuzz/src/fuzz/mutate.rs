//! Mutates inputs by changing, removing, duplicating and splicing bytes.

/// Longer inputs are truncated. A few kilobytes are enough to expose parser bugs.
const MAX_INPUT_BYTES: usize = 1 << 14;

/// Lengths and counts that often trigger bugs.
const BOUNDARY_VALUES: [u64; 12] = [
    0,
    1,
    0x7f,
    0x80,
    0xff,
    0x7fff,
    0xffff,
    0x7fff_ffff,
    0xffff_ffff,
    0x7fff_ffff_ffff_ffff,
    0x8000_0000_0000_0000,
    u64::MAX,
];

/// A `SplitMix64` pseudorandom number generator.
pub(crate) struct Random(pub u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number below `bound`, or 0 if `bound` is 0.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        (self.next() % (bound.max(1) as u64)) as usize
    }

    fn byte(&mut self) -> u8 {
        self.next() as u8
    }

    /// Returns a short range within `0..len`.
    fn subrange(&mut self, len: usize) -> std::ops::Range<usize> {
        let from = self.below(len + 1);
        let max_len = 1 << self.below(10);
        from..len.min(from + 1 + self.below(max_len))
    }
}

/// Applies one to eight mutations, splicing from `other` and from the dictionary `words`.
pub(crate) fn mutate(input: &mut Vec<u8>, other: &[u8], words: &[Vec<u8>], random: &mut Random) {
    for _ in 0..1 << random.below(4) {
        mutate_once(input, other, words, random);
    }
    input.truncate(MAX_INPUT_BYTES);
}

fn mutate_once(input: &mut Vec<u8>, other: &[u8], words: &[Vec<u8>], random: &mut Random) {
    let at = random.below(input.len());
    let offset = random.below(input.len() + 1);
    match random.below(11) {
        0 | 1 if !input.is_empty() => input[at] ^= 1 << random.below(8),
        2 if !input.is_empty() => input[at] = random.byte(),
        3 if !input.is_empty() => {
            let step = 1 + random.below(16) as u8;
            let step = if random.below(2) == 0 { step } else { step.wrapping_neg() };
            input[at] = input[at].wrapping_add(step);
        }
        4 => overwrite(input, offset, &number(random)),
        5 => drop(input.drain(random.subrange(input.len()))),
        6 => {
            let copy = input[random.subrange(input.len())].to_vec();
            insert(input, offset, &copy);
        }
        7 => insert(input, offset, &other[random.subrange(other.len())]),
        8 => overwrite(input, offset, &other[random.subrange(other.len())]),
        9 if !words.is_empty() => insert(input, offset, &words[random.below(words.len())]),
        10 if !words.is_empty() => overwrite(input, offset, &words[random.below(words.len())]),
        _ => insert(input, offset, &[random.byte()]),
    }
}

fn number(random: &mut Random) -> Vec<u8> {
    let number =
        BOUNDARY_VALUES[random.below(BOUNDARY_VALUES.len())].wrapping_add(random.below(3) as u64);
    let width = 1 << random.below(4);
    match random.below(2) {
        0 => number.to_le_bytes()[..width].to_vec(),
        _ => number.to_be_bytes()[8 - width..].to_vec(),
    }
}

fn insert(input: &mut Vec<u8>, at: usize, bytes: &[u8]) {
    drop(input.splice(at..at, bytes.iter().copied()));
}

fn overwrite(input: &mut Vec<u8>, at: usize, bytes: &[u8]) {
    let end = input.len().min(at + bytes.len());
    drop(input.splice(at..end, bytes.iter().copied()));
}
