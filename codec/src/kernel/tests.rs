//! Every kernel returns the same bytes as the scalar kernel, and the scalar kernel follows the arithmetic of the field.

#![allow(unsafe_code)]

use prerequisites::Prerequisite;
use proptest::prelude::*;

use super::factors::bit_matrix;
use super::vectors::{INPUTS_MAX, Multiply, StoreMode, Vector, Work, arranged, combine};
use super::*;

/// A model of a processor with vectors of 64 bytes and multiplication by bit matrices, after the processor's manual. With it,
/// the loop of this kernel is also tested on machines without these instructions.
#[derive(Clone, Copy)]
struct Model([u8; 64]);

impl Vector for Model {
    unsafe fn zero() -> Self {
        Self([0; 64])
    }

    unsafe fn load(from: *const u8) -> Self {
        // SAFETY: 64 bytes can be read there.
        Self(unsafe { from.cast::<[u8; 64]>().read_unaligned() })
    }

    unsafe fn store(self, to: *mut u8, way: StoreMode) {
        assert!(way == StoreMode::Anywhere || to.addr().is_multiple_of(64), "{way:?} at {to:?}");
        // SAFETY: 64 bytes can be written there.
        unsafe { to.cast::<[u8; 64]>().write_unaligned(self.0) }
    }

    unsafe fn fence() {}

    unsafe fn prefetch(_: *const u8) {}
}

impl Multiply for Model {
    type Vector = Self;
    type Factor = u64;
    type Loaded = u64;
    type Operand = Self;
    const SINGLE_INPUTS_MAX: usize = INPUTS_MAX;

    unsafe fn factor(factor: &u64) -> u64 {
        *factor
    }

    unsafe fn operand(bytes: Self) -> Self {
        bytes
    }

    unsafe fn add(mut sum: Self, operand: Self, matrix: u64) -> Self {
        let rows = matrix.to_le_bytes();
        for (sum, byte) in sum.0.iter_mut().zip(operand.0) {
            for bit in 0..8 {
                let parity = (rows[7 - bit] & byte).count_ones() % 2;
                *sum ^= u8::try_from(parity).unwrap() << bit;
            }
        }
        sum
    }
}

/// Multiplication by the bit matrix equals multiplication in the field.
#[test]
fn bit_matrices_multiply() {
    for factor in 0..=255 {
        let all: [u8; 256] = std::array::from_fn(|byte| u8::try_from(byte).unwrap());
        for operands in all.as_chunks::<64>().0 {
            // SAFETY: the model needs nothing.
            let products = unsafe { Model::add(Model::zero(), Model(*operands), bit_matrix(factor)) };
            assert_eq!(products.0, operands.map(|operand| mul(factor, operand)), "by {factor}");
        }
    }
}

/// Rows of coefficients, shards of equal length, and their alignment in memory.
#[derive(Clone, Debug)]
struct Case {
    rows: Vec<Vec<u8>>,
    bytes: usize,
    /// The last number is the distance of outputs to a multiple of 64.
    offsets: Vec<usize>,
    seed: u64,
}

fn cases() -> impl Strategy<Value = Case> {
    // Miri takes a microsecond for each step.
    let (bytes_max, inputs_max) = if cfg!(miri) { (600_usize, 14) } else { (9_000, SLOTS_MAX) };
    let lengths = prop_oneof![1..300_usize, 1..bytes_max, (1..bytes_max / 256).prop_map(|lines| lines * 256)];
    let shape = (1..=inputs_max, 1..=10_usize);
    let offsets =
        prop_oneof![Just(vec![0; SLOTS_MAX + 1]), prop::collection::vec(0..64_usize, SLOTS_MAX + 1)];
    (shape, lengths, offsets, any::<u64>()).prop_flat_map(|((inputs, outputs), bytes, offsets, seed)| {
        let rows = prop::collection::vec(prop::collection::vec(any::<u8>(), inputs), outputs);
        rows.prop_map(move |rows| Case { rows, bytes, offsets: offsets.clone(), seed })
    })
}

impl Case {
    /// Calls `combine` with the inputs, and with outputs that are not empty. Returns the outputs.
    fn run(&self, combine: impl FnOnce(&[&[u8]], &mut [&mut [u8]])) -> Vec<Vec<u8>> {
        let mut state = self.seed | 1;
        let mut random = |offset: usize| {
            let mut buffer = vec![0xa5; self.bytes + 128];
            let start = buffer.as_ptr().align_offset(64) + offset;
            let range = start..start + self.bytes;
            buffer[range.clone()].fill_with(|| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                state.to_le_bytes()[7]
            });
            (buffer, range)
        };
        let inputs: Vec<_> =
            self.rows[0].iter().zip(&self.offsets).map(|(_, offset)| random(*offset)).collect();
        let mut outputs: Vec<_> = self.rows.iter().map(|_| random(self.offsets[SLOTS_MAX])).collect();
        let slices: Vec<&[u8]> = inputs.iter().map(|(buffer, range)| &buffer[range.clone()]).collect();
        combine(
            &slices,
            &mut outputs.iter_mut().map(|(buffer, range)| &mut buffer[range.clone()]).collect::<Vec<_>>(),
        );
        for (buffer, range) in &outputs {
            let mut around = buffer[..range.start].iter().chain(&buffer[range.end..]);
            assert!(around.all(|byte| *byte == 0xa5), "bytes beside an output changed");
        }
        outputs.into_iter().map(|(buffer, range)| buffer[range].to_vec()).collect()
    }
}

/// All kernels also agree on stripes that are larger than the caches, whose outputs bypass the caches.
#[test]
#[cfg_attr(miri, ignore = "it has to be long")]
fn all_kernels_agree_on_long_stripes() {
    let rows = vec![vec![3, 7, 200], vec![1, 0, 99]];
    let case = Case { rows, bytes: STREAMED_BYTES_MIN / 5 + 777, offsets: vec![0; SLOTS_MAX + 1], seed: 7 };
    let made = |kernel| {
        let combination = Combination::new(kernel, case.rows.clone());
        case.run(|inputs, outputs| combination.write(inputs, outputs))
    };
    let expected = made(Kernel::Scalar);
    for kernel in Kernel::ALL.into_iter().filter(|kernel| kernel.is_supported()) {
        assert!(made(kernel) == expected, "{kernel}");
    }
    let is_x86 = cfg!(target_arch = "x86_64");
    let is_native = |kernel: &Kernel| (*kernel == Kernel::Neon) != is_x86;
    let missing: Vec<Kernel> =
        Kernel::ALL.into_iter().filter(|kernel| is_native(kernel) && !kernel.is_supported()).collect();
    if !missing.is_empty() {
        Prerequisite::Simd.skip(&format!("this processor cannot run the kernels {missing:?}"));
    }
}

proptest! {
    /// Byte by byte, by the definition, is what every kernel gives, whatever the lengths and places in memory; and so does
    /// the loop of the widest one, on the model.
    #[test]
    fn all_kernels_agree(case in cases()) {
        let expected = case.run(|inputs, outputs| {
            for (row, output) in case.rows.iter().zip(outputs) {
                for (at, byte) in output.iter_mut().enumerate() {
                    *byte = row.iter().zip(inputs).fold(0, |sum, (factor, input)| sum ^ mul(*factor, input[at]));
                }
            }
        });
        for kernel in Kernel::ALL.into_iter().filter(|kernel| kernel.is_supported()) {
            let combination = Combination::new(kernel, case.rows.clone());
            let found = case.run(|inputs, outputs| combination.write(inputs, outputs));
            prop_assert!(found == expected, "{}", kernel);
        }
        for way in [StoreMode::Anywhere, StoreMode::Aligned, StoreMode::Streamed] {
            if way != StoreMode::Anywhere && case.offsets[SLOTS_MAX] != 0 {
                continue;
            }
            let mut done = 0;
            let found = case.run(|inputs, outputs| {
                let factors: Vec<u64> = arranged(&case.rows).map(bit_matrix).collect();
                let from: Vec<*const u8> = inputs.iter().map(|input| input.as_ptr()).collect();
                let to: Vec<*mut u8> = outputs.iter_mut().map(|output| output.as_mut_ptr()).collect();
                let work = Work { factors: &factors, inputs: &from, outputs: &to, bytes: case.bytes, adds: false, way };
                // SAFETY: the model needs nothing, and the pointers are those of slices of this length.
                done = unsafe { combine::<Model>(work) };
            });
            prop_assert_eq!(done, case.bytes / 64 * 64);
            prop_assert!(found.iter().zip(&expected).all(|(found, expected)| found[..done] == expected[..done]), "{way:?}");
        }
    }
}
