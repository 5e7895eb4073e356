//! Access control lists: creates files with one, and checks that of a key as OpenSSH for Windows does.

use std::ffi::{OsStr, c_void};
use std::fs::File;
use std::io;
use std::os::windows::ffi::OsStrExt as _;
use std::os::windows::io::{AsRawHandle as _, FromRawHandle as _, OwnedHandle};
use std::path::Path;
use std::ptr::null_mut;
use windows_sys::Win32::Foundation::{GENERIC_WRITE, INVALID_HANDLE_VALUE, LocalFree};
use windows_sys::Win32::Security::Authorization::{
    ConvertSidToStringSidW, ConvertStringSecurityDescriptorToSecurityDescriptorW, GetSecurityInfo,
    SDDL_REVISION_1, SE_FILE_OBJECT,
};
use windows_sys::Win32::Security::{
    ACCESS_ALLOWED_ACE, ACE_HEADER, DACL_SECURITY_INFORMATION, GetAce, GetSecurityDescriptorDacl,
    GetSecurityDescriptorOwner, GetTokenInformation, INHERIT_ONLY_ACE, OWNER_SECURITY_INFORMATION,
    PSID, SECURITY_ATTRIBUTES, TOKEN_QUERY, TOKEN_USER, TokenUser,
};
use windows_sys::Win32::Storage::FileSystem::{
    CREATE_NEW, CreateDirectoryW, CreateFileW, FILE_ATTRIBUTE_NORMAL, FILE_READ_ATTRIBUTES,
    FILE_READ_EA, FILE_SHARE_DELETE, FILE_SHARE_READ, FILE_SHARE_WRITE, READ_CONTROL, SYNCHRONIZE,
};
use windows_sys::Win32::System::Threading::{GetCurrentProcess, OpenProcessToken};

use super::check;

/// The system and the administrators, who can take any file as root can, and whoever owns the file.
const TRUSTED: [&str; 3] = ["S-1-5-18", "S-1-5-32-544", "S-1-3-4"];

/// The rights that neither show nor change a file's content or its list.
const HARMLESS: u32 = READ_CONTROL | SYNCHRONIZE | FILE_READ_ATTRIBUTES | FILE_READ_EA;

/// The two usual kinds of a list's entries.
const ALLOWS: u8 = 0;
const DENIES: u8 = 1;

/// A security descriptor, in memory that Windows has allocated.
pub(crate) struct Descriptor(*mut c_void);

impl Descriptor {
    /// One for this user and the system, which inherits nothing. A directory passes it on to its content.
    pub(crate) fn private() -> io::Result<Self> {
        Self::parse(&format!("D:P(A;OICI;FA;;;{})(A;OICI;FA;;;SY)", own_sid()?))
    }

    /// From the Security Descriptor Definition Language.
    pub(crate) fn parse(text: &str) -> io::Result<Self> {
        let (text, mut made) = (wide(text.as_ref())?, null_mut());
        // SAFETY: The text ends in a zero, and `made` takes the result.
        check(unsafe {
            ConvertStringSecurityDescriptorToSecurityDescriptorW(
                text.as_ptr(),
                SDDL_REVISION_1,
                &mut made,
                null_mut(),
            )
        })?;
        Ok(Self(made))
    }

    /// One with the list of this file.
    pub(crate) fn of(file: &File) -> io::Result<Self> {
        Self::parts_of(file, DACL_SECURITY_INFORMATION)
    }

    fn parts_of(file: &File, what: u32) -> io::Result<Self> {
        let handle = file.as_raw_handle();
        let (no_sid, no_list, mut made) = (null_mut(), null_mut(), null_mut());
        // SAFETY: The handle is open, the parts are optional, and `made` takes the result.
        match unsafe {
            GetSecurityInfo(
                handle,
                SE_FILE_OBJECT,
                what,
                no_sid,
                no_sid,
                no_list,
                no_list,
                &mut made,
            )
        } {
            0 => Ok(Self(made)),
            code => Err(io::Error::from_raw_os_error(code.cast_signed())),
        }
    }

    pub(crate) fn create_new(&self, path: &Path) -> io::Result<File> {
        let (path, attributes) = (long_path(path)?, self.attributes());
        let shared = FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE;
        let (rights, flags) =
            (GENERIC_WRITE | FILE_READ_ATTRIBUTES | READ_CONTROL, FILE_ATTRIBUTE_NORMAL);
        // SAFETY: The path ends in a zero, the descriptor outlives the call, and nothing else owns the new handle.
        unsafe {
            let handle = CreateFileW(
                path.as_ptr(),
                rights,
                shared,
                &attributes,
                CREATE_NEW,
                flags,
                null_mut(),
            );
            check((handle != INVALID_HANDLE_VALUE).into())?;
            Ok(File::from_raw_handle(handle))
        }
    }

    pub(crate) fn create_directory(&self, path: &Path) -> io::Result<()> {
        let (path, attributes) = (long_path(path)?, self.attributes());
        // SAFETY: The path ends in a zero, and the descriptor outlives the call.
        check(unsafe { CreateDirectoryW(path.as_ptr(), &attributes) })
    }

    fn attributes(&self) -> SECURITY_ATTRIBUTES {
        let size = size_of::<SECURITY_ATTRIBUTES>() as u32;
        SECURITY_ATTRIBUTES { nLength: size, lpSecurityDescriptor: self.0, bInheritHandle: 0 }
    }

    /// Whether nobody but this user and the [`TRUSTED`] gets at the file. Its owner does, who can always change the list.
    fn is_private(&self) -> io::Result<bool> {
        let own = own_sid()?;
        let is_trusted = |who: String| who == own || TRUSTED.contains(&&*who);
        let (mut is_present, mut list, mut owner, mut is_default) = (0, null_mut(), null_mut(), 0);
        // SAFETY: The owner, the list and its entries lie in the descriptor, and an entry is read as the type that its header names.
        unsafe {
            check(GetSecurityDescriptorDacl(self.0, &mut is_present, &mut list, &mut is_default))?;
            check(GetSecurityDescriptorOwner(self.0, &mut owner, &mut is_default))?;
            // Without a list, as on FAT, everybody may do everything.
            if is_present == 0 || list.is_null() || owner.is_null() || !is_trusted(text_of(owner)?)
            {
                return Ok(false);
            }
            for index in 0..(*list).AceCount {
                let mut entry = null_mut();
                check(GetAce(list, index.into(), &mut entry))?;
                let ACE_HEADER { AceType: kind, AceFlags: flags, .. } = *entry.cast();
                if kind == DENIES || u32::from(flags) & INHERIT_ONLY_ACE != 0 {
                    continue;
                }
                if kind != ALLOWS {
                    return Ok(false);
                }
                let entry = entry.cast::<ACCESS_ALLOWED_ACE>();
                let who = text_of((&raw mut (*entry).SidStart).cast())?;
                if (*entry).Mask & !HARMLESS != 0 && !is_trusted(who) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        // SAFETY: Every constructor gets memory that is to be freed so.
        unsafe { LocalFree(self.0) };
    }
}

pub(crate) fn is_private(file: &File) -> io::Result<bool> {
    Descriptor::parts_of(file, DACL_SECURITY_INFORMATION | OWNER_SECURITY_INFORMATION)?.is_private()
}

/// The security identifier of this process's user, such as `S-1-5-21-…-1001`.
pub(crate) fn own_sid() -> io::Result<String> {
    // An identifier has at most 68 bytes. The words align the pointer before it.
    let (mut token, mut user, mut length) = (null_mut(), [0_u64; 16], 0);
    // SAFETY: Nothing else owns the token, the buffer has the stated size, and the identifier lies within it.
    unsafe {
        check(OpenProcessToken(GetCurrentProcess(), TOKEN_QUERY, &mut token))?;
        let _closes = OwnedHandle::from_raw_handle(token);
        let size = size_of_val(&user) as u32;
        check(GetTokenInformation(token, TokenUser, user.as_mut_ptr().cast(), size, &mut length))?;
        text_of((*user.as_ptr().cast::<TOKEN_USER>()).User.Sid)
    }
}

/// # Safety
/// The identifier has to be valid.
unsafe fn text_of(sid: PSID) -> io::Result<String> {
    let mut text = null_mut();
    // SAFETY: The result ends in a zero, and is not used after it is freed.
    unsafe {
        check(ConvertSidToStringSidW(sid, &mut text))?;
        let length = (0..).take_while(|at| *text.add(*at) != 0).count();
        let owned = String::from_utf16_lossy(std::slice::from_raw_parts(text, length));
        LocalFree(text.cast());
        Ok(owned)
    }
}

/// A new entry's path in the form that may have more than 260 characters.
fn long_path(path: &Path) -> io::Result<Vec<u16>> {
    let path = std::path::absolute(path)?;
    match (path.parent(), path.file_name()) {
        (Some(directory), Some(name)) => wide(directory.canonicalize()?.join(name).as_os_str()),
        _ => wide(path.as_os_str()),
    }
}

fn wide(text: &OsStr) -> io::Result<Vec<u16>> {
    if text.encode_wide().any(|unit| unit == 0) {
        return Err(io::ErrorKind::InvalidFilename.into());
    }
    Ok(text.encode_wide().chain([0]).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_private_unless_it_lets_another_user_at_the_file() {
        let own = format!("(A;;FA;;;{})", own_sid().unwrap());
        for (others, is_private) in [
            ("", true),
            ("(A;;FA;;;SY)(A;;FA;;;BA)", true),
            ("(D;;FA;;;AN)(A;;RC;;;WD)(A;OIIO;FA;;;WD)", true),
            ("(A;;FR;;;WD)", false),
            ("(A;;FR;;;BU)", false),
            ("(A;;WD;;;AU)", false),
            ("(A;;FW;;;S-1-5-21-1-2-3-1002)", false),
        ] {
            let list = Descriptor::parse(&format!("O:BAD:{own}{others}")).unwrap();
            assert_eq!(list.is_private().unwrap(), is_private, "{others}");
        }
        for descriptor in ["O:SY".to_owned(), format!("O:S-1-5-21-1-2-3-1002D:{own}")] {
            assert!(!Descriptor::parse(&descriptor).unwrap().is_private().unwrap());
        }
    }
}
