//! Sums of products of slices, the operation behind all encoding and reconstruction.
//!
//! `outputs[r][x] = Σ rows[r][i] · inputs[i][x]`, where each byte is an element of the field. The fastest [`Kernel`] of the
//! processor is used. All kernels return the same bytes. `CADOLE_CODEC_KERNEL` selects another kernel by name:
//! `gfni-avx512`, `gfni-avx2`, `avx512`, `avx2`, `neon` or `scalar`.
//!
//! Two techniques make the kernels fast. A few columns of all inputs are read once, while all sums stay in registers
//! ([`vectors`]). And outputs that are too large for the caches bypass them, so that their memory is not read first.
//! `docs/internals/decisions/0010-our-own-erasure-code-kernels.md` has the reasons and the measurements.

mod factors;
#[cfg(target_arch = "aarch64")]
mod neon;
mod scalar;
#[cfg(test)]
mod tests;
mod vectors;
#[cfg(target_arch = "x86_64")]
mod x86;

use std::fmt;
use std::sync::OnceLock;

use proto::limits::SLOTS_MAX;

use self::factors::{Nibbles, bit_matrix};
use self::scalar::Bits;
use self::vectors::{ALIGN_BYTES, StoreMode, Work, arranged};
use crate::field::mul;

/// If inputs and outputs together have at least this many bytes, they do not fit into any cache, and outputs bypass the caches.
/// The stripes of nodes and clients are smaller. A Zen 3 encodes them up to twice as fast with parity in the caches.
const STREAMED_BYTES_MIN: usize = 64 << 20;

/// An implementation of the operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kernel {
    /// 64 bytes at a time, each multiplied by a bit matrix.
    GfniAvx512,
    /// 32 bytes at a time, the same way.
    GfniAvx2,
    /// 64 bytes at a time, with a table lookup for each half of a byte.
    Avx512,
    /// 32 bytes at a time, with a table lookup for each half of a byte.
    Avx2,
    /// 16 bytes at a time, the same way.
    Neon,
    /// Byte by byte.
    Scalar,
}

impl Kernel {
    /// All kernels, the fastest first.
    pub const ALL: [Self; 6] =
        [Self::GfniAvx512, Self::GfniAvx2, Self::Avx512, Self::Avx2, Self::Neon, Self::Scalar];

    /// Whether this processor has the required instructions.
    pub fn is_supported(self) -> bool {
        match self {
            #[cfg(target_arch = "x86_64")]
            Self::GfniAvx512 => is_x86_feature_detected!("gfni") && Self::Avx512.is_supported(),
            #[cfg(target_arch = "x86_64")]
            Self::GfniAvx2 => is_x86_feature_detected!("gfni") && is_x86_feature_detected!("avx2"),
            #[cfg(target_arch = "x86_64")]
            Self::Avx512 => is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512bw"),
            #[cfg(target_arch = "x86_64")]
            Self::Avx2 => is_x86_feature_detected!("avx2"),
            #[cfg(target_arch = "aarch64")]
            Self::Neon => std::arch::is_aarch64_feature_detected!("neon"),
            Self::Scalar => true,
            #[allow(unreachable_patterns)]
            _ => false,
        }
    }

    /// The kernel that `CADOLE_CODEC_KERNEL` names, or the fastest kernel.
    ///
    /// # Panics
    ///
    /// When the variable names a kernel that does not exist or that this processor does not support.
    pub fn chosen() -> Self {
        static CHOSEN: OnceLock<Kernel> = OnceLock::new();
        *CHOSEN.get_or_init(|| {
            let name = std::env::var("CADOLE_CODEC_KERNEL").ok();
            let mut supported = Self::ALL.into_iter().filter(|kernel| kernel.is_supported());
            let found = supported.find(|kernel| name.as_ref().is_none_or(|name| *name == kernel.to_string()));
            assert!(found.is_some(), "CADOLE_CODEC_KERNEL is {name:?}: this processor has no such kernel");
            found.unwrap_or(Self::Scalar)
        })
    }
}

impl fmt::Display for Kernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::GfniAvx512 => "gfni-avx512",
            Self::GfniAvx2 => "gfni-avx2",
            Self::Avx512 => "avx512",
            Self::Avx2 => "avx2",
            Self::Neon => "neon",
            Self::Scalar => "scalar",
        })
    }
}

/// Rows of coefficients, prepared for one kernel.
#[derive(Clone, Debug)]
pub(crate) struct Combination {
    rows: Vec<Vec<u8>>,
    factors: Factors,
}

/// The rows in the form in which a kernel multiplies.
#[derive(Clone, Debug)]
enum Factors {
    Matrices { factors: Box<[u64]>, is_wide: bool },
    Nibbles { factors: Box<[Nibbles]>, is_wide: bool },
    Bits(Box<[Bits]>),
}

impl Combination {
    /// There must be at least one row and one input. Each row has a coefficient for each input.
    pub(crate) fn new(kernel: Kernel, rows: Vec<Vec<u8>>) -> Self {
        let inputs = rows.first().map_or(0, Vec::len);
        assert!(
            (1..=SLOTS_MAX).contains(&inputs) && rows.len() <= SLOTS_MAX,
            "{} rows of {inputs}",
            rows.len()
        );
        assert!(rows.iter().all(|row| row.len() == inputs), "rows of different lengths");
        assert!(kernel.is_supported(), "this processor has no {kernel}");
        let factors = match kernel {
            Kernel::GfniAvx512 | Kernel::GfniAvx2 => Factors::Matrices {
                factors: arranged(&rows).map(bit_matrix).collect(),
                is_wide: kernel == Kernel::GfniAvx512,
            },
            Kernel::Avx512 | Kernel::Avx2 | Kernel::Neon => Factors::Nibbles {
                factors: arranged(&rows).map(Nibbles::new).collect(),
                is_wide: kernel == Kernel::Avx512,
            },
            Kernel::Scalar => Factors::Bits(rows.iter().flatten().copied().map(Bits::new).collect()),
        };
        Self { rows, factors }
    }

    /// Number of rows.
    pub(crate) fn outputs(&self) -> usize {
        self.rows.len()
    }

    /// Sets `outputs[r][x] = Σ rows[r][i] · inputs[i][x]`. The old contents of the outputs do not matter.
    ///
    /// # Panics
    ///
    /// When the number of inputs is not the number of coefficients, the number of outputs is not the number of rows, or lengths
    /// differ.
    pub(crate) fn write(&self, inputs: &[&[u8]], outputs: &mut [&mut [u8]]) {
        assert_eq!((inputs.len(), outputs.len()), (self.rows[0].len(), self.rows.len()), "inputs, outputs");
        let bytes = outputs[0].len();
        assert!(inputs.iter().all(|input| input.len() == bytes), "inputs of other lengths than {bytes}");
        assert!(outputs.iter().all(|output| output.len() == bytes), "outputs of other lengths than {bytes}");
        if let Factors::Bits(factors) = &self.factors {
            return scalar::combine(factors, inputs, outputs);
        }
        let done = self.write_vectors(inputs, outputs);
        for (row, output) in self.rows.iter().zip(outputs) {
            for at in done..bytes {
                let products = row.iter().zip(inputs).map(|(factor, input)| mul(*factor, input[at]));
                output[at] = products.fold(0, |sum, product| sum ^ product);
            }
        }
    }

    /// Processes all bytes except the last few. Returns the number of processed bytes.
    #[allow(unsafe_code)]
    fn write_vectors(&self, inputs: &[&[u8]], outputs: &mut [&mut [u8]]) -> usize {
        let bytes = outputs[0].len();
        let mut from = [std::ptr::null(); SLOTS_MAX];
        let mut to = [std::ptr::null_mut(); SLOTS_MAX];
        inputs.iter().zip(&mut from).for_each(|(input, from)| *from = input.as_ptr());
        outputs.iter_mut().zip(&mut to).for_each(|(output, to)| *to = output.as_mut_ptr());
        let (inputs, outputs) = (&from[..inputs.len()], &to[..outputs.len()]);
        let way = if outputs.iter().any(|output| !output.addr().is_multiple_of(ALIGN_BYTES)) {
            StoreMode::Anywhere
        } else if (inputs.len() + outputs.len()) * bytes < STREAMED_BYTES_MIN {
            StoreMode::Aligned
        } else {
            StoreMode::Streamed
        };
        // SAFETY: the processor has the kernel's instructions; otherwise there are no factors for it. All pointers are those of
        // slices of `bytes` bytes, and those that are written to are borrowed for that.
        unsafe {
            match &self.factors {
                #[cfg(target_arch = "x86_64")]
                Factors::Matrices { factors, is_wide } => {
                    let work = Work { factors, inputs, outputs, bytes, adds: false, way };
                    if *is_wide { x86::gfni_avx512(work) } else { x86::gfni_avx2(work) }
                }
                #[cfg(target_arch = "x86_64")]
                Factors::Nibbles { factors, is_wide } => {
                    let work = Work { factors, inputs, outputs, bytes, adds: false, way };
                    if *is_wide { x86::avx512(work) } else { x86::avx2(work) }
                }
                #[cfg(target_arch = "aarch64")]
                Factors::Nibbles { factors, .. } => {
                    neon::neon(Work { factors, inputs, outputs, bytes, adds: false, way })
                }
                #[allow(unreachable_patterns)]
                _ => 0,
            }
        }
    }
}
