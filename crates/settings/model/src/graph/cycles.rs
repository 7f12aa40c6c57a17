//! A directed graph of actions that wait for each other.

use crate::graph::Vertex;
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

/// A directed graph that records which vertices each vertex waits for.
#[derive(Clone, Debug, Default)]
pub(crate) struct WaitGraph {
    numbers: BTreeMap<Vertex, usize>,
    awaited: Vec<Vec<usize>>,
}

impl WaitGraph {
    /// Returns the number of a vertex, adding the vertex if it is new.
    pub(crate) fn intern(&mut self, vertex: &Vertex) -> usize {
        if let Some(number) = self.numbers.get(vertex) {
            return *number;
        }
        self.numbers.insert(vertex.clone(), self.awaited.len());
        self.awaited.push(Vec::new());
        self.awaited.len() - 1
    }

    /// Returns the numbers of the vertices that a vertex waits for.
    pub(crate) fn awaited(&self, number: usize) -> &[usize] {
        &self.awaited[number]
    }

    pub(crate) fn add_edge(&mut self, waiter: &Vertex, awaited: &Vertex) {
        let (waiter, awaited) = (self.intern(waiter), self.intern(awaited));
        self.awaited[waiter].push(awaited);
    }

    /// Adds an edge unless it closes a cycle, and returns true if it was added.
    pub(crate) fn add_if_acyclic(&mut self, waiter: &Vertex, awaited: &Vertex) -> bool {
        let (waiter, awaited) = (self.intern(waiter), self.intern(awaited));
        let (mut stack, mut seen) = (vec![awaited], vec![false; self.awaited.len()]);
        while let Some(number) = stack.pop() {
            if number == waiter {
                return false;
            }
            if !core::mem::replace(&mut seen[number], true) {
                stack.extend(&self.awaited[number]);
            }
        }

        self.awaited[waiter].push(awaited);
        true
    }

    /// Returns the vertex numbers, each before all vertices that it waits for. Vertices that are in a cycle, or are
    /// reachable from one, are omitted.
    pub(crate) fn topological_order(&self) -> Vec<usize> {
        let mut waiters = vec![0_usize; self.awaited.len()];
        self.awaited.iter().flatten().for_each(|number| waiters[*number] += 1);
        let mut sorted: Vec<usize> = (0..waiters.len()).filter(|number| waiters[*number] == 0).collect();

        let mut next = 0;
        while let Some(number) = sorted.get(next).copied() {
            next += 1;
            for awaited in &self.awaited[number] {
                waiters[*awaited] -= 1;
                if waiters[*awaited] == 0 {
                    sorted.push(*awaited);
                }
            }
        }
        sorted
    }

    pub(crate) fn has_cycle(&self) -> bool {
        self.topological_order().len() < self.awaited.len()
    }

    pub(crate) fn len(&self) -> usize {
        self.awaited.len()
    }
}
